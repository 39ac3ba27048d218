package recorded_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// verifyRejecting is a rule that accepts no roll.
func verifyRejecting(*dice, string, int) error { return errors.New("no more rolls") }

// verifyVarying is a rule that is not deterministic.
func verifyVarying(g *dice, player string, _ int) error {
	g.Scores[player] = int(applied.Load())
	return nil
}

// verifyOn makes a release use an engine, and take a snapshot after every four moves.
func verifyOn(e engine.Engine) change {
	return func(r *release) {
		r.options.Engine = e
		r.options.NoCompression = false
		r.kind.Snapshot = savepoint.SnapshotPolicy{Events: 4, Keep: -1}
	}
}

// verifyInBackground deploys a release, runs the background verification, and returns its warnings.
func verifyInBackground(s *studio, changes ...change) string {
	var log strings.Builder
	s.deploy(0, append(changes, func(r *release) {
		r.options.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})...)
	require.NoError(s.t, bridge.Of(s.DB()).VerifyAll(s.t.Context()))
	synctest.Wait()
	return log.String()
}

func TestVerify_ChangedRule(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(6)
	for want, changed := range map[string]change{
		"Scores":        withRule(times(5)),
		"no more rolls": withRule(verifyRejecting),
		"deterministic": withRule(verifyVarying),
		`phase "` + guest: func(r *release) {
			r.kind.Phase = func(g *dice) string { return map[int]string{2: guest}[len(g.Rolls)] }
		},
	} {
		rep, err := s.deploy(0, changed).Verify(t.Context(), "g")
		require.NoError(t, err)
		require.Len(t, rep.Divergences, 1)
		require.Contains(t, rep.Divergences[0].What, want)
		require.Equal(t, 8, rep.States)
		s.deploy(1, changed).requireVerified()
	}
}

func TestVerify_UpkeepRunsNoApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		on := verifyOn(faulty.NewMemory(faulty.KeepOpen()))
		s := newStudio(t).deploy(0, on).join().roll(8)
		before := applied.Load()
		require.Empty(t, verifyInBackground(s, on, withRule(times(5))))
		require.Empty(t, s.DB().Health().Reasons)
		_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(6))
		require.NoError(t, err)
		require.Equal(t, before, applied.Load())
	})
}

// verifyMisfit stores a delta that does not fit, with valid checksums around it.
func verifyMisfit(part engine.Part, seq uint64, wellFormed bool) faulty.Fault {
	return faulty.ChangeItems(func(machine string, it *engine.Item) bool {
		var env record.Envelope
		var snap record.Snapshot
		switch {
		case it.Part != part || it.Seq != seq:
		case part == engine.PartEvent && env.Parse(it.Bytes, nil) == nil:
			env.Delta = []byte{1, 2, 3, 4, 0}
			it.Bytes = env.Append(nil)
		case snap.Parse(it.Bytes, machine) == nil:
			snap.Delta = []byte{1, 2, 3, 4, 0}
			if wellFormed {
				snap.SetRecorded([]byte("another state"))
			}
			it.Bytes = snap.Append(nil, machine)
		}
		return false
	})
}

// verifyMajor makes a release version 2.0.0, with a migration that changes nothing.
func verifyMajor(r *release) {
	same := func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }
	r.kind.Version = savepoint.V(2, 0, 0)
	r.kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: r.kind.Version, Up: same, Down: same}}
}

// Loads do not migrate recorded events, so they do not reveal a migration that fails.
func TestVerify_UpkeepFindsFailingEventMigration(t *testing.T) {
	failing := func(r *release) {
		r.kind.Migrations = append(r.kind.Migrations, savepoint.Migration{
			From:  savepoint.V(1, 0, 0),
			To:    r.kind.Version,
			Event: "rolled",
			Up:    func(savepoint.Doc) (savepoint.Doc, error) { return nil, errors.New("no such seat") },
		})
	}
	synctest.Test(t, func(t *testing.T) {
		on := verifyOn(faulty.NewMemory(faulty.KeepOpen()))
		s := newStudio(t).deploy(0, on).join().roll(1).deploy(0, on, verifyMajor, failing).roll(1)
		require.Contains(t, verifyInBackground(s, on, verifyMajor, failing), "no such seat")
		require.NotContains(t, verifyInBackground(s, on, verifyMajor), "cannot replay")
	})
}

func TestVerify_Misfit(t *testing.T) {
	for _, c := range []struct {
		name, part string
		fault      faulty.Fault
	}{
		{"record", "event", verifyMisfit(engine.PartEvent, 6, false)},
		{"snapshot", "snapshot", verifyMisfit(engine.PartSnapshot, 4, false)},
		{"snapshot of another state", "snapshot", verifyMisfit(engine.PartSnapshot, 4, true)},
	} {
		for _, rolledBack := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", rolled back: ", rolledBack), func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					e := faulty.NewMemory(faulty.KeepOpen())
					s := newStudio(t)
					if rolledBack { // Version 1 cannot decode these states.
						s.deploy(0, verifyOn(e), verifyMajor).join().roll(8)
						dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)}))
					} else {
						s.deploy(0, verifyOn(e)).join().roll(8)
					}
					s.deploy(0, verifyOn(e)).roll(1).requireVerified().stop()
					e.Inject(c.fault)
					require.Contains(t, verifyInBackground(s, verifyOn(e)), "corrupt")

					_, err := s.Verify(ctx, "g")
					require.ErrorContains(t, err, "does not fit")
					var corrupt *savepoint.CorruptError
					require.ErrorAs(t, err, &corrupt)
					require.Equal(t, c.part, corrupt.Part)
					require.NoError(t, s.DB().Rehearse(ctx), "the release is not to blame")
				})
			})
		}
	}
}

// verifyFailures collects the failures that package savepointtest reports.
type verifyFailures struct {
	testing.TB
	text string
}

func (f *verifyFailures) Errorf(format string, args ...any) { f.text += fmt.Sprintf(format, args...) }

func TestVerify_Exercise(t *testing.T) {
	exercise := func(scoring rule, between func(*dice)) string {
		running.Store(&scoring)
		failures := &verifyFailures{TB: t}
		savepointtest.Exercise(failures, newRelease(0).kind, func(ctx context.Context, s *savepoint.Store[dice], id string) error {
			dbtest.AppendAll[dice](t, s, id, joined{host}, rolled{})
			var kept *dice
			err := s.View(ctx, id, func(st *savepoint.State[dice]) error {
				kept = &st.Value
				return nil
			})
			between(kept)
			dbtest.AppendAll[dice](t, s, id, rolled{})
			return err
		})
		return failures.text
	}
	require.Empty(t, exercise(times(1), func(*dice) {}))
	require.Contains(t, exercise(verifyVarying, func(*dice) {}), "not deterministic")
	require.NotEmpty(t, exercise(times(1), func(g *dice) { g.Banner = "changed outside Apply" }))
}

func TestVerify_Replay(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2).crash()
	replay := func(r *release) string {
		running.Store(&r.rule)
		failures := &verifyFailures{TB: t}
		savepointtest.Replay(failures, s.path, r.kind)
		return failures.text
	}
	require.Empty(t, replay(newRelease(0)))
	require.Contains(t, replay(newRelease(0, withRule(times(5)))), "Scores")
	require.Contains(t, replay(newRelease(1)), "test with games that were played under it")
}
