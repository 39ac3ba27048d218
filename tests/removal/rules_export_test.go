//go:build slow

package removal_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// exportDarts returns the export of a binary with the given kinds.
func exportDarts(t *testing.T, path string, kinds ...savepoint.Kind[darts]) string {
	t.Helper()
	status, lines, notes := dartsCommand(t, "", []string{"export", path}, kinds...)
	require.Zero(t, status, notes)
	return lines
}

// importDarts imports lines into a new file.
func importDarts(t *testing.T, lines string, k savepoint.Kind[darts]) (path, notes string) {
	t.Helper()
	path = dartsPath(t)
	status, _, notes := dartsCommand(t, lines, []string{"import", path}, k)
	require.Zero(t, status, notes)
	return path, notes
}

// TestRules_ImportKeepsWhatWasPlayed imports games with a release whose rule differs. It takes
// snapshots more often than the first release, so it must not keep those that it computes.
func TestRules_ImportKeepsWhatWasPlayed(t *testing.T) {
	t.Parallel()
	first := firstDarts
	first.Snapshot.Events = 5
	from := playedDarts(t, first, 7)
	lines := exportDarts(t, from, first)
	assert.Equal(t, lines, exportDarts(t, from), "without the types")
	assert.Equal(t, lines, exportDarts(t, from, dartsKind(1, tenfoldThrow{})), "by the newer release")
	serveDarts(t, from, first, nil, func(*savepoint.Store[darts]) {
		assert.Equal(t, lines, exportDarts(t, from), "of a running server")
	})
	for _, rule := range []savepoint.Event[darts]{tenfoldThrow{}, strictThrow{}, earlyThrow{}} {
		for minor := range uint16(2) {
			t.Run(fmt.Sprintf("%T/%d", rule, minor), func(t *testing.T) {
				long.Sample(t, rule == tenfoldThrow{})
				next := dartsKind(minor, rule)
				next.Snapshot.Events = 2
				path, notes := importDarts(t, lines, next)
				if minor == 0 {
					assert.Contains(t, notes, "replays the moves of 2 machines (darts/idle, darts/over) differently")
				} else {
					assert.Contains(t, notes, "the exported states of 2 machines (darts/idle, darts/over) were kept")
				}
				serveDarts(t, path, next, nil, func(s *savepoint.Store[darts]) {
					assert.Len(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "score 7"}), 2)
					for _, id := range []string{"idle", "over"} {
						assert.Equal(t, darts{7, 7, "Annabel has 7", id == "over"}, dbtest.Load(t, s, id).Value)
						assertPast(t, s, id, 7)
						assert.Equal(t, 5, dbtest.Succeeds[savepoint.State[darts]](t)(s.At(t.Context(), id, savepoint.AtSeq(5))).Value.Score)
						assertNoFault(t, s, id)
						compactDarts(t, s, id, 7)
						assertNoFault(t, s, id)
					}
				})
			})
		}
	}
}

// TestRules_ImportOfMovesAfterAChange moves a game whose latest snapshot is from before the change.
func TestRules_ImportOfMovesAfterAChange(t *testing.T) {
	t.Parallel()
	from, next := playedDarts(t, firstDarts, 3), dartsKind(1, tenfoldThrow{})
	serveDarts(t, from, next, nil, func(s *savepoint.Store[darts]) {
		dbtest.AppendAll(t, s, "idle", tenfoldThrow{}, tenfoldThrow{})
		lines := exportDarts(t, from)
		path, notes := importDarts(t, lines, next)
		assert.NotContains(t, notes, "no stored state follows")
		serveDarts(t, path, next, nil, func(s *savepoint.Store[darts]) {
			assert.Equal(t, 23, dbtest.Load(t, s, "idle").Value.Score)
			assertNoFault(t, s, "idle")
		})
		_, notes = importDarts(t, lines, dartsKind(2, throw{}))
		assert.Contains(t, notes, "no stored state follows the last moves of 1 machine (darts/idle)")
	})
}

// TestRules_ImportOfALaterSnapshot has a snapshot that a later version has taken of an older record.
func TestRules_ImportOfALaterSnapshot(t *testing.T) {
	t.Parallel()
	from, third := playedDarts(t, firstDarts, 3), dartsKind(2, tenfoldThrow{})
	serveDarts(t, from, dartsKind(1, throw{}), nil, func(s *savepoint.Store[darts]) { dbtest.Must(t)(s.Snapshot(t.Context(), "idle")) })
	serveDarts(t, from, third, nil, func(s *savepoint.Store[darts]) {
		dbtest.AppendAll(t, s, "idle", tenfoldThrow{})
		path, _ := importDarts(t, exportDarts(t, from), third)
		serveDarts(t, path, third, nil, func(s *savepoint.Store[darts]) { assert.Equal(t, 13, dbtest.Load(t, s, "idle").Value.Score) })
	})
}

// TestRules_ImportOfARejectedMove has no state after a move that the importing release rejects.
func TestRules_ImportOfARejectedMove(t *testing.T) {
	t.Parallel()
	from := dartsPath(t)
	serveDarts(t, from, firstDarts, nil, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 4, throw{})
		for minor := range uint16(2) {
			status, _, notes := dartsCommand(t, exportDarts(t, from), []string{"import", dartsPath(t)}, dartsKind(minor, strictThrow{}))
			assert.Equal(t, 3, status)
			assert.Regexp(t, "no stored state follows record 3: .*no third throw.* Meta.Version", notes)
		}
		dbtest.Must(t)(s.Delete(t.Context(), "g"))
	})
	for minor := range uint16(2) {
		next := dartsKind(minor, strictThrow{})
		path, _ := importDarts(t, exportDarts(t, from), next)
		serveDarts(t, path, next, nil, func(s *savepoint.Store[darts]) { assertNoFault(t, s, "g") })
	}
}

// TestRules_ExportAfterAnAbandonedRollback checks that values which only a rollback's record holds
// are not dropped silently.
func TestRules_ExportAfterAnAbandonedRollback(t *testing.T) {
	t.Parallel()
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		ctx, path := t.Context(), dartsPath(t)
		old, k := firstDarts, firstDarts
		old.Strategy, k.Strategy, k.Version = strategy, strategy, savepoint.V(2, 0, 0)
		k.Migrations = []savepoint.Migration{{From: old.Version, To: k.Version,
			Up:   func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil },
			Down: func(d savepoint.Doc) (savepoint.Doc, error) { delete(d, "Leg"); return d, nil }}}
		serveDarts(t, path, k, nil, func(s *savepoint.Store[darts]) {
			throwDarts(t, s, "g", 3, throw{})
			dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{To: old.Version}))
		})
		status, _, notes := dartsCommand(t, "", []string{"export", path}, old)
		assert.Zero(t, status)
		assert.Contains(t, notes, "lacks the values that a rollback has dropped from 1 machine")

		status, lines, notes := dartsCommand(t, "", []string{"export", path}, k)
		assert.Equal(t, 1, status)
		assert.Contains(t, notes, `run "migrate"`)
		status, _, _ = dartsCommand(t, lines, []string{"import", dartsPath(t)}, k)
		assert.Equal(t, 3, status)

		status, _, notes = dartsCommand(t, "", []string{"migrate", path, "-yes"}, k)
		require.Zero(t, status, notes)
		serveDarts(t, dbtest.Reimport(t, path, k), k, nil, func(s *savepoint.Store[darts]) {
			assert.Equal(t, 3, dbtest.Load(t, s, "g").Value.Leg)
		})
	}
}
