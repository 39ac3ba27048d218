package recorded_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// rebuiltGame returns a game of eight records, whose scores a Rebuild has then doubled.
func rebuiltGame(t *testing.T) *studio {
	s := newStudio(t).deploy(0).join().roll(3)
	dbtest.Must(t)(s.Snapshot(t.Context(), "g", savepoint.Tag("kept")))
	s.roll(3).deploy(0, withRule(times(2)))
	dbtest.Rebuild(t, s.Store, "g")
	return s
}

func TestRebuild_CorrectsOnlyThePresent(t *testing.T) {
	s := rebuiltGame(t).requireReplay(1)
	require.Equal(t, 2*s.seen[8].Scores[host], dbtest.Load(t, s.Store, "g").Value.Scores[host])
	require.Equal(t, 2*s.seen[5].Scores[host], s.deploy(1).revertTo(savepoint.AtSeq(5)).Scores[host])
	s.roll(2).requireReplay(1)
}

func TestRebuild_KeepsTheTaggedStateAfterAnUndo(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(3)
	s.revertTo(savepoint.BeforeLast())
	dbtest.Must(t)(s.Snapshot(t.Context(), "g", savepoint.Tag("kept")))
	s.roll(1).deploy(0, withRule(times(2)))
	dbtest.Rebuild(t, s.Store, "g")
	s.requireReplay(1)
}

func TestRebuild_UndoNeedsItsRules(t *testing.T) {
	s := rebuiltGame(t)
	for _, scoring := range []rule{noMoreDice, times(3)} {
		s.deploy(0, withRule(scoring))
		err := dbtest.Revert(t, s.Store, "g", savepoint.BeforeLast())
		dbtest.AssertError(t, err, savepoint.ErrNoPoint, "Rebuild in record 9")
		require.ErrorAs(t, err, new(*savepoint.RefusedError))
	}
	dbtest.Must(t)(s.Fork(t.Context(), "g", savepoint.AtSeq(5), "fork"))
	require.Equal(t, s.seen[5], dbtest.Load(t, s.Store, "fork").Value)

	dbtest.Rebuild(t, s.Store, "g")
	require.Equal(t, 3*s.seen[5].Scores[host], s.revertTo(savepoint.AtSeq(5)).Scores[host])
}

func TestRebuild_MistakeThatOnlyThePastHas(t *testing.T) {
	cheersTheHost := func(g *dice, player string, _ int) error {
		g.Banner = map[string]string{host: "mistake"}[player]
		return nil
	}
	s := newStudio(t).deploy(0, withRule(cheersTheHost)).join().roll(2)
	dbtest.Rebuild(t, s.deploy(1, withRule(times(0))).Store, "g")
	require.Empty(t, s.revertTo(savepoint.AtSeq(3)).Banner)
}

func TestRebuild_DoesNotUndoAnEarlierOne(t *testing.T) {
	s := rebuiltGame(t)
	dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(5)))
	_, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	dbtest.AssertError(t, err, savepoint.ErrCompacted, "Rebuild in record 9")
	dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(9)))
	dbtest.Rebuild(t, s.Store, "g")
	require.Equal(t, 2*s.seen[8].Scores[host], dbtest.Load(t, s.Store, "g").Value.Scores[host])
}

func TestRebuild_DoesNotUndoOneAfterAStoredState(t *testing.T) {
	for name, c := range map[string]struct {
		first, second []change
		movesAfter    int // the undo
		imported      bool
	}{
		"the base is an undo":          {},
		"unrecorded":                   {first: []change{unrecorded}, second: []change{unrecorded}},
		"imported without Recorded":    {second: []change{unrecorded}, movesAfter: 1, imported: true},
		"imported, and never recorded": {first: []change{unrecorded}, second: []change{unrecorded}, imported: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t).deploy(0, c.first...).join().roll(3)
			s.revertTo(savepoint.BeforeLast())
			rebuilt := dbtest.Rebuild(t, s.roll(c.movesAfter).deploy(1, c.first...).Store, "g")
			corrected := dbtest.Load(t, s.Store, "g").Value
			dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(rebuilt-1)))
			if s.stop(); c.imported {
				s.path = dbtest.Reimport(t, s.path, newRelease(1, c.second...).kind)
			}
			_, err := s.deploy(1, c.second...).Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
			dbtest.AssertError(t, err, savepoint.ErrCompacted, "may undo the Rebuild")
			require.Equal(t, corrected, dbtest.Load(t, s.Store, "g").Value)
		})
	}
}

func TestRebuild_TwiceAfterACompaction(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join().roll(3)
	dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(2)))
	dbtest.Rebuild(t, s.deploy(1, unrecorded).Store, "g")
	dbtest.Rebuild(t, s.deploy(2, unrecorded).Store, "g")
	require.Equal(t, 3*s.seen[5].Scores[host], dbtest.Load(t, s.Store, "g").Value.Scores[host])
}

func TestRebuild_IsNotAdvisedWhereItFails(t *testing.T) {
	rebuilt := rebuiltGame(t).deploy(0, withRule(noMoreDice))
	undone := dbtest.Revert(t, rebuilt.Store, "g", savepoint.BeforeLast())
	s := newStudio(t).deploy(0, unrecorded).join().roll(3).deploy(1, unrecorded, withRule(noMoreDice))
	_, read := s.At(t.Context(), "g", savepoint.AtSeq(4))
	for games, err := range map[*studio]error{rebuilt: undone, s: read} {
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
		require.NotContains(t, err.Error(), "Store.Rebuild")
		_, err = games.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
		require.ErrorIs(t, err, savepoint.ErrProgram)
	}
}
