package kinds_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

type tableStore = *savepoint.Store[table.State]

// Register compares the phases of only a sample, and only in a new program. It can therefore miss
// that Phase now puts a stored game into a phase that Legal lacks.
func TestLegal_NoWriteStoresAComputedPhase(t *testing.T) {
	ctx := t.Context()
	for name, c := range map[string]struct {
		write func(tableStore) (any, error)
		want  error
	}{
		"a move":       {func(s tableStore) (any, error) { return s.Append(ctx, "g", &table.Noted{}) }, savepoint.ErrIllegal},
		"a mark":       {func(s tableStore) (any, error) { return s.Mark(ctx, "g", 1, errors.New("odd")) }, savepoint.ErrIllegal},
		"a move out":   {func(s tableStore) (any, error) { return s.Append(ctx, "g", table.Moved{To: "scoring"}) }, nil},
		"a snapshot":   {func(s tableStore) (any, error) { return s.Snapshot(ctx, "g") }, nil},
		"a compaction": {func(s tableStore) (any, error) { return s.Compact(ctx, "g", savepoint.AtSeq(1)) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			at, k := dbtest.Somewhere(t), table.Kind()
			k.Unrecorded = false
			renamed := map[string]string{"waiting": "waiting", "turn": "turn", "scoring": "scoring"}
			k.Phase = func(s *table.State) string { return renamed[s.Phase] }
			dbtest.Use(t, at, k, func(s tableStore) { dbtest.AppendAll[table.State](t, s, "g", &table.Noted{}, table.Deal()) })

			renamed["turn"] = "overtime"
			dbtest.Use(t, at, k, func(s tableStore) {
				dbtest.Load(t, s, "g")
				_, err := c.write(s)
				assert.ErrorIs(t, err, c.want)
			})
			dbtest.Use(t, at, k, func(tableStore) {})
		})
	}
}

func TestLegal_PredictionsAgreeWithTheWrite(t *testing.T) {
	for name, c := range map[string]struct {
		seq     uint64
		resumed string // the phase after Resume
		want    error
	}{
		"listed":             {1, "", nil},
		"dropped":            {2, "", savepoint.ErrIllegal},
		"resumed to listed":  {2, "waiting", nil},
		"resumed to dropped": {1, "turn", savepoint.ErrIllegal},
	} {
		t.Run(name, func(t *testing.T) {
			k, ctx, p := withoutTurns(), t.Context(), savepoint.AtSeq(c.seq)
			if c.resumed != "" {
				k.Resume = func(s *table.State, _ time.Duration) { s.Phase = c.resumed }
			}
			later := savepoint.Options{Now: func() time.Time { return time.Now().Add(time.Minute) }}
			dbtest.UseWith(t, playedThroughTurn(t), later, k, func(s tableStore) {
				_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: p, DryRun: true})
				assert.ErrorIs(t, err, c.want, "dry run")
				_, err = s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
					_, err := m.Preview(p)
					assert.ErrorIs(t, err, c.want, "preview")
					return m.RevertTo(p)
				})
				assert.ErrorIs(t, err, c.want, "write")
			})
		})
	}
}

func TestLegal_RecoverSkipsADroppedPhase(t *testing.T) {
	dbtest.Use(t, playedThroughTurn(t), withoutTurns(), func(s tableStore) {
		o := savepoint.RecoverOptions{To: savepoint.AtSeq(2), Else: []savepoint.Point{savepoint.AtSeq(1)}}
		for _, o.DryRun = range []bool{true, false} {
			rep, err := s.Recover(t.Context(), "g", o)
			require.NoError(t, err)
			assert.EqualValues(t, 1, rep.Seq)
		}
		assert.Equal(t, "waiting", dbtest.Load(t, s, "g").Phase)
	})
}

func TestLegal_Import(t *testing.T) {
	exportOf := func(phases ...string) string {
		path := dbtest.NewPath(t)
		dbtest.Use(t, dbtest.FileAt(path), table.Kind(), func(s tableStore) {
			for _, phase := range phases {
				dbtest.Must(t)(s.Append(t.Context(), "g", table.Moved{To: phase}))
			}
		})
		var out, log strings.Builder
		require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, &out, &log), "%s", &log)
		return out.String()
	}
	logOf := func(phases ...string) (lines string) {
		for _, phase := range phases {
			lines += `{"kind":"table","id":"g","event":"moved","data":{"To":"` + phase + `"}}` + "\n"
		}
		return lines
	}
	for name, c := range map[string]struct {
		input, accept string
		refusedAt     string
	}{
		"an export that passes through": {input: exportOf("turn", "scoring")},
		"an export that ends there":     {input: exportOf("scoring", "waiting", "turn"), refusedAt: "line 3"},
		"an accepted phase":             {input: exportOf("turn"), accept: "table:phase=turn"},
		"a log with any transition":     {input: logOf("scoring", "over", "waiting")},
		"a log that leads there":        {input: logOf("scoring", "turn"), refusedAt: "line 2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("SAVEPOINT_ACCEPT_LOSS_OF", c.accept)
			path, k := dbtest.NewPath(t), withoutTurns()
			k.Legal["over"] = nil
			var log strings.Builder
			status := cli.Run(t.Context(), []string{"import", path}, strings.NewReader(c.input), &log, &log, cli.Kind(k))
			if c.refusedAt == "" {
				assert.Zero(t, status, "%s", &log)
			} else {
				assert.NotZero(t, status)
				assert.Regexp(t, c.refusedAt+`: .*phase "turn", which Legal does not list`, log.String())
			}
			dbtest.Use(t, dbtest.FileAt(path), k, func(tableStore) {})
		})
	}
}
