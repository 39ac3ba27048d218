//go:build slow

package removal_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestRules_RedactChangesOnlyTheText redacts games whose moves now score otherwise, and have another
// message. One of them was also played under the new rule.
func TestRules_RedactChangesOnlyTheText(t *testing.T) {
	t.Parallel()
	first, next := firstDarts, dartsKind(1, tenfoldThrow{})
	first.Snapshot.Events = 2
	path := playedDarts(t, first, 5)
	serveDarts(t, path, next, nil, func(s *savepoint.Store[darts]) {
		for range 70 { // Some of these records have a digest.
			dbtest.AppendAll(t, s, "idle", tenfoldThrow{Who: "Annabel"})
		}
		for _, id := range []string{"idle", "over"} {
			require.NoError(t, forgetThrower(t, s, id))
			dbtest.Verified(t, s, id)
			assertPast(t, s, id, 5)
			assert.Equal(t, "erased has 4", dbtest.Succeeds[savepoint.State[darts]](t)(s.At(t.Context(), id, savepoint.AtSeq(4))).Value.Status)
		}
		assert.Equal(t, darts{5, 5, "erased has 5", true}, dbtest.Load(t, s, "over").Value)
		assert.Equal(t, darts{705, 705, "705 points for erased", false}, dbtest.Load(t, s, "idle").Value)
	})
	assert.NotContains(t, exportDarts(t, path), "Annabel")
}

// TestRules_RedactKeepsTheLatestSnapshot redacts games before a rule changes, with their own release
// and with one that has yet to migrate them.
func TestRules_RedactKeepsTheLatestSnapshot(t *testing.T) {
	t.Parallel()
	for _, major := range []uint16{1, 2} {
		path := playedDarts(t, firstDarts, 3)
		redacting, next := firstDarts, dartsKind(1, tenfoldThrow{})
		redacting.Version.Major, next.Version.Major = major, major
		redacting.Migrations, next.Migrations = dbtest.UnchangedUpTo(major), dbtest.UnchangedUpTo(major)
		redacting.Snapshot.OnClose = savepoint.Off
		serveDarts(t, path, redacting, nil, func(s *savepoint.Store[darts]) {
			require.NoError(t, forgetThrower(t, s, "idle"))
			require.NoError(t, forgetThrower(t, s, "over"))
		})
		assert.NotContains(t, exportDarts(t, path), "Annabel")
		serveDarts(t, path, next, nil, func(s *savepoint.Store[darts]) {
			for _, id := range []string{"idle", "over"} {
				assert.Equal(t, darts{3, 3, "erased has 3", id == "over"}, dbtest.Load(t, s, id).Value)
				assert.EqualValues(t, 3, dbtest.Load(t, s, id).Seq)
			}
		})
	}
}

func TestRules_RedactOfARejectedMove(t *testing.T) {
	t.Parallel()
	serveDarts(t, playedDarts(t, firstDarts, 4), dartsKind(1, strictThrow{}), nil, func(s *savepoint.Store[darts]) {
		dbtest.AssertError(t, forgetThrower(t, s, "over"), savepoint.ErrUnsupported, "record 3", "no third throw", "Meta.Version", "Purge")
		assert.Equal(t, "Annabel has 4", dbtest.Load(t, s, "over").Value.Status)
	})
}

// A windyThrow has a field that the first release lacks.
type windyThrow struct {
	Who          string
	NewLeg, Last bool
	Wind         int
}

func (e windyThrow) Apply(g *darts, m savepoint.Meta) error { return throw{Who: e.Who}.Apply(g, m) }

// TestRules_RedactAfterARollback redacts the moves of a newer minor version.
func TestRules_RedactAfterARollback(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		event   string
		move    savepoint.Event[darts]
		refused bool
	}{
		"rule":  {"throw", tenfoldThrow{Who: "Annabel"}, false},
		"field": {"throw", windyThrow{Who: "Annabel", Wind: 3}, true},
		"event": {"bullseye", tenfoldThrow{Who: "Annabel"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			path, next := playedDarts(t, firstDarts, 3), dartsKind(1, throw{})
			next.Events[c.event] = c.move
			serveDarts(t, path, next, nil, func(s *savepoint.Store[darts]) {
				dbtest.AppendAll(t, s, "idle", c.move)
				status, _, notes := dartsCommand(t, "", []string{"rollback", path, "-yes"}, firstDarts)
				require.Zero(t, status, notes)
			})
			serveDarts(t, path, firstDarts, nil, func(s *savepoint.Store[darts]) {
				err := forgetThrower(t, s, "idle")
				if c.refused {
					dbtest.AssertError(t, err, savepoint.ErrUnsupported, "newer version 1.1.0")
					return
				}
				require.NoError(t, err)
				assert.Equal(t, darts{13, 13, "13 points for erased", false}, dbtest.Load(t, s, "idle").Value)
				dbtest.Verified(t, s, "idle")
				require.NoError(t, forgetThrower(t, s, "over"))
				assert.NotContains(t, exportDarts(t, path), "Annabel")
			})
		})
	}
}
