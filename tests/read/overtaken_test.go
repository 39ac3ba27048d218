package read_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

type ledgerStore = *savepoint.Store[ledger.State]

// writeLong writes a log of n records of about 10 KB, which readers take in many pages.
func writeLong(t *testing.T, s ledgerStore, n int) {
	var ack *savepoint.Ack
	for i := range n {
		ack = s.Go(t.Context(), "g", ledger.Booked{N: i, Text: strings.Repeat("x", 10_000)})
	}
	require.NoError(t, ack.Err())
}

// A loop from the newest record ends as if the compaction had come first.
func TestEvents_NewestMeetsACompaction(t *testing.T) {
	for inFile, want := range map[bool]error{true: nil, false: savepoint.ErrCompacted} {
		s := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, ledger.Kind(-1))
		writeLong(t, s, 100)
		var oldest uint64
		var ended error
		for rec, err := range s.Events(t.Context(), "g", savepoint.EventRange{Newest: true, InFile: inFile}) {
			if ended = err; err != nil {
				break
			}
			if oldest = rec.Seq; oldest == 100 {
				dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(10)))
			}
		}
		assert.ErrorIs(t, ended, want)
		assert.EqualValues(t, 11, oldest)
	}
}

// interrupted is an output that calls once before its first write.
type interrupted struct {
	got  bytes.Buffer
	once func()
}

func (w *interrupted) Write(b []byte) (int, error) {
	if w.got.Len() == 0 {
		w.once()
	}
	return w.got.Write(b)
}

func TestExport_LogRewrittenWhileItIsPrinted(t *testing.T) {
	const records = 250
	compact := func(seq uint64) func(*testing.T, ledgerStore) {
		return func(t *testing.T, s ledgerStore) { dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(seq))) }
	}
	play := func(t *testing.T, s ledgerStore) { writeLong(t, s, 3) }
	redact := func(t *testing.T, s ledgerStore) {
		assert.NoError(t, s.Redact(t.Context(), "g", []uint64{12}, func(r *savepoint.Record[ledger.State]) error {
			r.Event = ledger.Booked{N: r.Event.(ledger.Booked).N}
			return nil
		}))
	}
	purge := func(t *testing.T, s ledgerStore) { assert.NoError(t, s.Purge(t.Context(), "g")) }
	type steps = []func(*testing.T, ledgerStore)
	for name, c := range map[string]struct {
		steps    steps
		complete bool
	}{
		"compacted behind":       {steps{compact(10)}, true},
		"compacted during play":  {steps{play, compact(5), play, compact(10), play}, true},
		"compacted ahead":        {steps{compact(records - 10)}, false},
		"redacted":               {steps{redact}, false},
		"redacted and compacted": {steps{redact, compact(15), play}, false},
		"purged":                 {steps{purge}, false},
	} {
		t.Run(name, func(t *testing.T) {
			path, k := dbtest.NewPath(t), ledger.Kind(50)
			s := dbtest.OpenKind(t, path, savepoint.Options{Admin: true, RetainEvery: -1}, k)
			writeLong(t, s, records)
			export := func(steps steps) (lines, result string) {
				out := interrupted{once: func() {
					for _, step := range steps {
						step(t, s)
					}
				}}
				var log strings.Builder
				status := cli.Run(t.Context(), []string{"export", path}, nil, &out, &log, cli.Kind(k))
				return out.got.String(), fmt.Sprint(status, log.String())
			}
			want, _ := export(nil)
			got, result := export(c.steps)
			if c.complete {
				assert.Equal(t, "0", result)
				assert.True(t, got == want, "the exports differ")
			} else {
				assert.Regexp(t, "^3.*the export is incomplete", result)
			}
		})
	}
}

// A fork begins with a state of its original, which may be later than the start of the export.
func TestExport_OmitsALaterFork(t *testing.T) {
	path, k := dbtest.NewPath(t), ledger.Kind(50)
	s := dbtest.OpenKind(t, path, savepoint.Options{Admin: true, RetainEvery: -1}, k)
	writeLong(t, s, 250) // It holds up the reading of the next machines.
	ledger.Write(t, s, "original", 1, 2)
	fork := func(id string) { dbtest.Must(t)(s.Fork(t.Context(), "original", savepoint.Latest(), id)) }
	fork("played")
	fork("reused")
	out := interrupted{once: func() {
		ledger.Write(t, s, "played", 3, 3)
		ledger.Write(t, s, "original", 3, 5)
		require.NoError(t, s.Purge(t.Context(), "reused"))
		fork("reused")
	}}
	var log strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, &out, &log, cli.Kind(k)), "%s", &log)

	imported := dbtest.NewPath(t)
	require.Zero(t, cli.Run(t.Context(), []string{"import", imported}, &out.got, &log, &log, cli.Kind(k)), "%s", &log)
	have := dbtest.OpenKind(t, imported, savepoint.Options{}, k)
	ledger.AssertState(t, have, "original", 2)
	assert.Equal(t, ledger.After(2), dbtest.Load(t, have, "played").Value)
	late, err := have.Load(t.Context(), "reused")
	assert.ErrorIs(t, err, savepoint.ErrNotFound, "%+v", late)
}
