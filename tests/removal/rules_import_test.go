//go:build slow

package removal_test

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// refusedImport returns the messages of an import that must fail and store nothing.
func refusedImport(t *testing.T, path, lines string, k savepoint.Kind[darts]) string {
	t.Helper()
	status, _, notes := dartsCommand(t, lines, []string{"import", path}, k)
	assert.NotZero(t, status, notes)
	assert.Contains(t, notes, "nothing from line 1 on was imported")
	return notes
}

// TestRules_ImportValidatesTheLastState has a Validate that rejects the last state, or an earlier one.
func TestRules_ImportValidatesTheLastState(t *testing.T) {
	t.Parallel()
	first := firstDarts
	first.Snapshot.Events = 5
	lines := exportDarts(t, playedDarts(t, first, 7))
	for _, k := range []savepoint.Kind[darts]{firstDarts, dartsKind(1, throw{}), dartsKind(1, strictThrow{})} {
		invalid := 7
		k.Validate = func(g *darts) error {
			if g.Score == invalid {
				return errors.New("unlucky score")
			}
			return nil
		}
		assert.Contains(t, refusedImport(t, dartsPath(t), lines, k), "unlucky score")

		invalid = 5
		path, _ := importDarts(t, lines, k)
		serveDarts(t, path, k, nil, func(s *savepoint.Store[darts]) { assert.Equal(t, 7, dbtest.Load(t, s, "over").Value.Score) })
	}
}

func TestRules_ImportOfARenamedPhase(t *testing.T) {
	t.Parallel()
	lines, k := exportDarts(t, playedDarts(t, firstDarts, 3)), firstDarts
	k.Final = []string{"done"}
	k.Phase = func(g *darts) string { return strings.Replace(firstDarts.Phase(g), "over", "done", 1) }
	assert.Contains(t, refusedImport(t, dartsPath(t), lines, k), `ends in phase "over", but its stored state is in phase "done"`)
}

func TestRules_ImportOfABadEventAfterARejectedMove(t *testing.T) {
	t.Parallel()
	from, first := dartsPath(t), dartsKind(0, throw{})
	first.Events["bullseye"] = tenfoldThrow{}
	serveDarts(t, from, first, nil, func(s *savepoint.Store[darts]) {
		dbtest.AppendAll(t, s, "g", throw{}, throw{}, throw{}, tenfoldThrow{Who: "Bea"})
	})
	lines, k := exportDarts(t, from), dartsKind(0, strictThrow{})
	assert.Contains(t, refusedImport(t, dartsPath(t), lines, k), `has no event "bullseye"`)

	k.Events["bullseye"] = tenfoldThrow{}
	assert.Contains(t, refusedImport(t, dartsPath(t), strings.Replace(lines, `"Who":"Bea"`, `"Who":[1]`, 1), k), "invalid event data")
}

// TestRules_ImportExcusesNoOtherGame checks that an undeclared change stays a fault in the games that
// the file had before an import, and in those that are played after it.
func TestRules_ImportExcusesNoOtherGame(t *testing.T) {
	t.Parallel()
	from, accident := dartsPath(t), dartsKind(0, tenfoldThrow{})
	serveDarts(t, from, firstDarts, nil, func(s *savepoint.Store[darts]) { throwDarts(t, s, "guest", 2, throw{}) })
	lines := exportDarts(t, from)
	edited := strings.ReplaceAll(lines, `"Who":"Annabel"`, `"Who":"Ann"`)
	assertReported := func(path string) {
		status, out, _ := dartsCommand(t, "", []string{"rehearse", path}, accident)
		assert.Equal(t, 1, status, out)
	}

	path := playedDarts(t, firstDarts, 3)
	assert.Contains(t, refusedImport(t, path, edited, firstDarts), "import into a new file, or give the changed rule a new minor version")
	status, _, notes := dartsCommand(t, lines, []string{"import", path}, firstDarts)
	require.Zero(t, status, notes)
	assertReported(path)

	future := regexp.MustCompile(`"time":"\d{4}(.*"event":"_snapshot")`).ReplaceAllString(edited, `"time":"2200$1`)
	require.NotEqual(t, edited, future)
	path, _ = importDarts(t, future, firstDarts)
	serveDarts(t, path, firstDarts, nil, func(s *savepoint.Store[darts]) { throwDarts(t, s, "later", 3, throw{}) })
	assertReported(path)
}

func TestRules_ImportOfEditedEvents(t *testing.T) {
	t.Parallel()
	lines := exportDarts(t, playedDarts(t, firstDarts, 3))
	for minor := range uint16(2) {
		k := dartsKind(minor, throw{})
		_, notes := importDarts(t, lines, k)
		assert.Empty(t, notes)
		_, notes = importDarts(t, strings.ReplaceAll(lines, `"Who":"Annabel"`, `"Who":"Ann"`), k)
		assert.Regexp(t, "darts/idle.*if you have edited events, remove the _snapshot lines", notes)
	}
}

// TestRules_ImportBeforeAFullState has only the record of a rollback or an undo to show what was played.
func TestRules_ImportBeforeAFullState(t *testing.T) {
	t.Parallel()
	previous := dartsKind(0, tenfoldThrow{})
	previous.Snapshot.Events = 2
	for _, throws := range []int{4, 5} {
		from := dartsPath(t)
		serveDarts(t, from, firstDarts, nil, func(s *savepoint.Store[darts]) {
			throwDarts(t, s, "g", throws, throw{})
			throwDarts(t, s, "undone", throws+1, throw{})
			dbtest.Must(t)(s.Update(t.Context(), "undone", func(m *savepoint.Machine[darts]) error { return m.RevertTo(savepoint.BeforeLast()) }))
			status, _, notes := dartsCommand(t, "", []string{"rollback", from, "-yes"}, previous)
			require.Zero(t, status, notes)
		})
		path, _ := importDarts(t, exportDarts(t, from, previous), previous)
		serveDarts(t, path, previous, nil, func(s *savepoint.Store[darts]) {
			for _, id := range []string{"g", "undone"} {
				assert.Equal(t, throws, dbtest.Load(t, s, id).Value.Score)
				assertPast(t, s, id, throws)
			}
		})
	}
}

func TestRules_ImportTwice(t *testing.T) {
	t.Parallel()
	lines := exportDarts(t, playedDarts(t, firstDarts, 7))
	for _, k := range []savepoint.Kind[darts]{firstDarts, dartsKind(0, tenfoldThrow{}), dartsKind(1, strictThrow{}), dartsKind(0, earlyThrow{})} {
		path, _ := importDarts(t, lines, k)
		status, _, notes := dartsCommand(t, lines, []string{"import", path}, k)
		assert.Zero(t, status)
		assert.Empty(t, notes)
	}
}

// TestRules_ImportOfALaterExport takes one export during play, and another one after a clean stop.
func TestRules_ImportOfALaterExport(t *testing.T) {
	t.Parallel()
	from := dartsPath(t)
	var earlier string
	serveDarts(t, from, firstDarts, nil, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 3, throw{})
		earlier = exportDarts(t, from)
	})
	notesOf := func(k savepoint.Kind[darts]) string {
		path, _ := importDarts(t, earlier, k)
		status, _, notes := dartsCommand(t, exportDarts(t, from), []string{"import", path}, k)
		assert.Zero(t, status, notes)
		return notes
	}
	for minor := range uint16(2) {
		assert.Empty(t, notesOf(dartsKind(minor, throw{})))
		assert.Contains(t, notesOf(dartsKind(minor, tenfoldThrow{})), "other states than the database for existing records of 1 machine (darts/g)")
	}
}

// TestRules_ImportOfAFaultyPatch has a patch of another version that fails, and a full state after it.
func TestRules_ImportOfAFaultyPatch(t *testing.T) {
	t.Parallel()
	ctx, from, k := t.Context(), dartsPath(t), keep.Kind[darts]{Name: "darts"}
	db := dbtest.Open(t, from, nil)
	s, err := keep.Register(db, k)
	require.NoError(t, err)
	g := &darts{}
	for _, g.Score = range []int{1, 2, 77} {
		dbtest.Must(t)(s.Save(ctx, "g", g))
	}
	_, err = s.Revert(ctx, "g", g, savepoint.BeforeLast())
	require.NoError(t, err)
	require.NoError(t, db.Close())
	lines := exportDarts(t, from)
	faulty := strings.Replace(lines, `"Score":77`, `"Score":{"$map":{"$unwrap":[]}}`, 1)
	require.NotEqual(t, lines, faulty)

	k.Version = savepoint.V(1, 1, 0)
	var out strings.Builder
	assert.Zero(t, cli.Run(ctx, []string{"import", dartsPath(t)}, strings.NewReader(faulty), &out, &out, cli.KeepKind(k)), "%s", &out)
}
