package removal_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestRules_ExportOfAContradictedGame has a game in which only a digest shows that the rule has
// changed. An export has no digests.
func TestRules_ExportOfAContradictedGame(t *testing.T) {
	t.Parallel()
	from, first := dartsPath(t), eventSourcedDarts(1, 0, throw{})
	serveDarts(t, from, first, nil, func(s *savepoint.Store[darts]) { throwDarts(t, s, "g", 3, throw{}) })
	status, complete, notes := dartsCommand(t, "", []string{"export", from}, first)
	require.Zero(t, status, notes)

	givenUp := eventSourcedDarts(1, 1, tenfoldThrow{})
	givenUp.ReplaysFrom = givenUp.Version
	for _, changed := range []savepoint.Kind[darts]{eventSourcedDarts(1, 0, tenfoldThrow{}), eventSourcedDarts(1, 1, tenfoldThrow{}), givenUp} {
		status, lines, notes := dartsCommand(t, "", []string{"export", from}, changed)
		assert.Equal(t, 1, status)
		assert.Regexp(t, `1 machine \(darts/g\).*recover -accept-replays`, notes)
		status, _, _ = dartsCommand(t, lines, []string{"import", dartsPath(t)}, changed)
		assert.NotZero(t, status)
	}

	// A new version that replays the game as it was played exports it, and so does a binary without the types.
	givenUp.Events = first.Events
	for _, kinds := range [][]savepoint.Kind[darts]{{eventSourcedDarts(1, 1, throw{})}, {eventSourcedDarts(2, 0, throw{})}, {givenUp}, nil} {
		status, lines, notes := dartsCommand(t, "", []string{"export", from}, kinds...)
		assert.Zero(t, status, notes)
		assert.Equal(t, complete, lines)
	}

	changed := eventSourcedDarts(1, 1, tenfoldThrow{})
	status, _, notes = dartsCommand(t, "", []string{"recover", from, "-accept-replays", "-yes"}, changed)
	require.Zero(t, status, notes)
	serveDarts(t, dbtest.Reimport(t, from, changed), changed, nil, func(s *savepoint.Store[darts]) {
		assert.Equal(t, 30, dbtest.Load(t, s, "g").Value.Score)
	})
}

// TestRules_ExportOfARunningGame has last moves that get their snapshot only when the server stops.
func TestRules_ExportOfARunningGame(t *testing.T) {
	t.Parallel()
	from, changed := dartsPath(t), dartsKind(1, tenfoldThrow{})
	serveDarts(t, from, firstDarts, nil, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 3, throw{})
		status, _, notes := dartsCommand(t, "", []string{"export", from}, firstDarts)
		assert.Zero(t, status, notes)
		status, _, notes = dartsCommand(t, "", []string{"export", from}, changed)
		assert.Equal(t, 1, status)
		assert.Contains(t, notes, "1 machine (darts/g)")
	})
	status, _, notes := dartsCommand(t, "", []string{"export", from}, changed)
	assert.Zero(t, status, notes)
}

// TestRules_ExportDuringARollback has last moves of a version that is newer than the binary.
func TestRules_ExportDuringARollback(t *testing.T) {
	t.Parallel()
	path := dartsPath(t)
	serveDarts(t, path, firstDarts, nil, func(s *savepoint.Store[darts]) { throwDarts(t, s, "g", 3, throw{}) })
	serveDarts(t, path, dartsKind(1, versionedThrow{}), nil, func(s *savepoint.Store[darts]) {
		dbtest.AppendAll(t, s, "g", versionedThrow{})
		status, _, notes := dartsCommand(t, "", []string{"rollback", path, "-yes"}, firstDarts)
		require.Zero(t, status, notes)
		dbtest.AppendAll(t, s, "g", versionedThrow{})
		status, _, notes = dartsCommand(t, "", []string{"export", path}, firstDarts)
		assert.Zero(t, status, notes)
	})
}

// versionedThrow keeps the old rule in a branch.
type versionedThrow throw

func (e versionedThrow) Apply(g *darts, m savepoint.Meta) error {
	if m.Version.Compare(savepoint.V(1, 1, 0)) < 0 {
		return throw(e).Apply(g, m)
	}
	return tenfoldThrow(e).Apply(g, m)
}
