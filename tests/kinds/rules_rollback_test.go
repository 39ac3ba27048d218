//go:build slow

package kinds_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// rollBack runs the command rollback of the first release against c, and stops c.
func (c *club) rollBack() {
	c.t.Helper()
	var out strings.Builder
	status := cli.Run(c.t.Context(), []string{"rollback", c.DB().Path(), "-yes"}, strings.NewReader(""), &out, &out, cli.Kind(newRallyKind()))
	require.Zero(c.t, status, out.String())
	c.stop()
}

// This is what the error advises if a new rule is deployed right after a crash.
func TestRules_ARollbackAndASecondDeployRepairTheGames(t *testing.T) {
	for _, plays := range []bool{false, true} {
		t.Run(fmt.Sprint("the new release plays: ", plays), func(t *testing.T) {
			path := crashedClub(t)
			c := openClub(t, path, savepoint.Options{Admin: true}, newRule)
			for _, id := range []string{"playing", "applauded"} {
				_, err := c.Load(t.Context(), id)
				require.ErrorContains(t, err, "run rollback with the previous binary")
			}
			if plays {
				c.hit("new", 1)
			}
			c.rollBack()
			openClub(t, path, savepoint.Options{}).stop()

			_, err := rehearseClub(t, path, newRule)
			dbtest.AssertError(t, err, savepoint.ErrProgram, "1 problem", "Kind.ReplaysFrom") // Only replays are at stake.
			c = openClub(t, path, savepoint.Options{}, newRule)
			for id, want := range map[string]int{"playing": 3, "applauded": 101, "busy playing": 3} {
				assert.Equal(t, want, c.points(id), id)
			}
		})
	}
}

func TestRules_ARollbackCoversMovesFromBeforeTheClockWentBack(t *testing.T) {
	path := dbtest.NewPath(t)
	ahead := savepoint.Options{Now: func() time.Time { return time.Now().Add(time.Hour) }}
	c := openClub(t, path, ahead, hitsTwice)
	c.hit("g", 1, 2)
	c.stop()
	c = openClub(t, path, savepoint.Options{}, hitsTwice)
	c.hit("g", 3)
	c.stop()
	c.rollBack()

	rep, err := openClub(t, path, savepoint.Options{}).Verify(t.Context(), "g")
	require.NoError(t, err)
	assert.Empty(t, rep.Divergences)
}

func TestRules_ARollbackKeepsAResultFromAnEarlierStrategy(t *testing.T) {
	path := dbtest.NewPath(t)
	c := openClub(t, path, savepoint.Options{Strategy: savepoint.EventSourced}, hitsTwice)
	c.hit("g", 60)
	c.stop()
	openClub(t, path, savepoint.Options{Strategy: savepoint.SnapshotOnly, Admin: true}, hitsTwice).rollBack()
	assert.Equal(t, 120, openClub(t, path, savepoint.Options{}).points("g"))
}

func TestRules_ARehearsalFindsUnstoredMovesFromAnEarlierStrategy(t *testing.T) {
	path := dbtest.NewPath(t)
	c := openClub(t, path, savepoint.Options{Strategy: savepoint.EventSourced})
	c.hit("g", 1)
	c.stop()
	_, err := rehearseClub(t, path, newRule, keepsNoMoves)
	assert.ErrorContains(t, err, `"g"`)
}

func keepsNoMoves(k *rallyKind) { k.Strategy = savepoint.SnapshotOnly }

func TestRules_AnExtractShowsUnstoredMovesFromAnEarlierStrategy(t *testing.T) {
	for _, running := range []savepoint.Strategy{savepoint.EventSourced, savepoint.SnapshotOnly} {
		path := dbtest.NewPath(t)
		c := openClub(t, path, savepoint.Options{Strategy: savepoint.EventSourced})
		c.hit("finished", 100)
		dbtest.OverBudget(c.DB(), "rally")
		c.hit("g", 1, 2)
		c = openClub(t, dbfile.Copied(t, path), savepoint.Options{Strategy: running})
		extract := c.extract()
		for _, change := range []func(*rallyKind){hitsTwice, newRule} {
			_, err := rehearseClub(t, extract, change, keepsNoMoves)
			assert.ErrorContains(t, err, `"g"`, running)
			assert.ErrorContains(t, err, `"finished"`, running)
		}
		rep, err := rehearseClub(t, extract, branchedRule, keepsNoMoves)
		assert.NoError(t, err, running)
		assert.Empty(t, rep.Warnings, running)
	}
}

func TestRules_ARehearsalSkipsStoredMovesFromAnEarlierStrategy(t *testing.T) {
	path := playedClub(t)
	c := openClub(t, path, savepoint.Options{Strategy: savepoint.EventSourced}, hitsTwice)
	c.hit("g", 1)
	c.stop()
	rep, err := rehearseClub(t, path, hitsTwice, keepsNoMoves)
	assert.NoError(t, err)
	assert.Equal(t, 1, rep.Moves)
}

func replayFailures(t *testing.T, path string, changes ...func(*rallyKind)) string {
	f := &failures{TB: t}
	savepointtest.Replay(f, path, newRallyKind(changes...))
	return f.text
}

func TestRules_ReplayNoticesADeclaredChange(t *testing.T) {
	path := playedClub(t)
	assert.Contains(t, replayFailures(t, path, newRule), `rally "g"`)
	assert.Empty(t, replayFailures(t, path, branchedRule))
}

func TestRules_ReplayNoticesAChangeBeforeARollback(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{Admin: true})
	c.hit("finished", 100)
	c.hit("handed back", 1, 2)
	c.rollBack()
	path := c.DB().Path()
	assert.Empty(t, replayFailures(t, path))
	text := replayFailures(t, path, hitsTwice)
	assert.Contains(t, text, `rally "finished"`)
	assert.Contains(t, text, `rally "handed back"`)
}
