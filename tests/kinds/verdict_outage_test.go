package kinds_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A changed rule stands for the arithmetic of another processor, which needs another executable.
func TestStart_AnotherProcessorIsNoChangedRule(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("g", 1, 2, 3)
	eng := bridge.Of(c.DB()).Engine()
	note := string(dbtest.Succeeds[[]byte](t)(eng.Note(t.Context(), "processors")))
	require.NoError(t, eng.SetNote(t.Context(), "processors", []byte(strings.Replace(note, runtime.GOARCH, "vax", 1))))
	crashed := dbfile.Copied(t, c.DB().Path())
	c.stop()
	for _, path := range []string{crashed, c.DB().Path()} {
		assert.NoError(t, startError(t, path, anotherBuild, hitsTwice))
		assert.NoError(t, startError(t, path, anotherBuild, newRule), "for the moves of an older version")
	}
}

func TestStart_ANondeterministicApplyIsNoChangedRule(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	dbtest.AppendAll(t, c.Store, "g", rallyGust{}, rallyGust{})
	c.hit("steady", 1, 2)
	crashed := dbfile.Copied(t, c.DB().Path())
	c.stop()
	for _, path := range []string{crashed, c.DB().Path()} {
		assert.NoError(t, startError(t, path, anotherBuild))
		assert.ErrorContains(t, startError(t, path, anotherBuild, hitsTwice), `"steady"`)
	}
}

// The budget ends before the record of the Rebuild, which has resolved the differences.
func TestStart_ARebuiltGameIsNoChangedRule(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	for i := range 10_100 {
		c.Go(t.Context(), "g", rallyHit{N: -i})
	}
	c.stop()
	c = openClub(t, c.DB().Path(), savepoint.Options{}, hitsTwice)
	dbtest.Must(t)(c.Rebuild(t.Context(), "g", savepoint.RebuildOptions{}))
	c.stop()
	_, err := rehearseClub(t, c.DB().Path(), anotherBuild, hitsTwice)
	assert.NoError(t, err)
	assert.NoError(t, startError(t, c.DB().Path(), anotherBuild, hitsTwice))
}

func TestVerdict_CoversTheMovesFromBeforeAKindRecorded(t *testing.T) {
	for stored, last := range map[string]int{"in play": 3, "finished": 97} {
		c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
		c.hit("old", 1, 2, last)
		c.stop()
		c = openClub(t, c.DB().Path(), savepoint.Options{}, recordsMoves, minorVersion(1))
		c.hit("new", 1, 2)
		extract, file := c.extract(), c.DB().Path()
		c.stop()
		release := []func(*rallyKind){recordsMoves, newRule, minorVersion(2)}
		assert.ErrorContains(t, startError(t, file, release...), "ReplaysFrom", stored)
		for _, path := range []string{file, extract} {
			_, err := rehearseClub(t, path, release...)
			assert.ErrorContains(t, err, "ReplaysFrom", stored)
			_, err = rehearseClub(t, path, append(release, givesUp)...)
			assert.NoError(t, err, stored)
		}
	}
}

// clubWithTails returns a file whose last moves have no snapshots, and partly no digests.
func clubWithTails(t *testing.T) (path string, points map[string]int) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("summed", 1, 2)
	dbtest.OverBudget(c.DB(), "rally")
	c.hit("busy", 1, 2)
	c.hit("finished", 60, 40)
	c.hit("applauded", 100, 1, 1)
	return dbfile.Copied(t, c.DB().Path()), map[string]int{"summed": 3, "busy": 3, "finished": 100, "applauded": 102}
}

func TestStart_TheRemediesAfterACrashWork(t *testing.T) {
	t.Run("with the previous release", func(t *testing.T) {
		path, points := clubWithTails(t)
		assert.ErrorContains(t, startError(t, path, newRule, givesUp), "stop it cleanly")
		openClub(t, path, savepoint.Options{}).stop()
		dbtest.AssertError(t, startError(t, path, newRule, givesUp), nil, "applauded", "has finished", "Store.Snapshot")
		previous := openClub(t, path, savepoint.Options{})
		dbtest.Must(t)(previous.Snapshot(t.Context(), "applauded"))
		previous.stop()
		require.NoError(t, startError(t, path, newRule, givesUp))
		c := openClub(t, path, savepoint.Options{}, newRule, givesUp)
		for id, want := range points {
			assert.Equal(t, want, c.points(id), id)
		}
	})
	t.Run("without it", func(t *testing.T) {
		path, _ := clubWithTails(t)
		assert.ErrorContains(t, startError(t, path, newRule, givesUp), "recover -accept-replays")
		var out strings.Builder
		args := []string{"recover", path, "-accept-replays", "-yes"}
		require.Zero(t, cli.Run(t.Context(), args, nil, &out, &out, cli.Kind(newRallyKind(newRule, givesUp))), "%s", &out)
		assert.NoError(t, startError(t, path, newRule, givesUp))
	})
}

// The head has a version whose replays are kept, but the load starts before that version.
func TestReplaysFrom_NoLoadDependsOnOldMoves(t *testing.T) {
	path := dbtest.NewPath(t)
	for _, release := range []func(*rallyKind){minorVersion(0), branchedRule} {
		c := openClub(t, path, savepoint.Options{}, release)
		dbtest.OverBudget(c.DB(), "rally")
		c.hit("g", 1, 2)
		path = dbfile.Copied(t, path)
	}
	c := openClub(t, path, savepoint.Options{}, newRule, givesUp)
	_, err := c.Load(t.Context(), "g")
	dbtest.AssertError(t, err, savepoint.ErrProgram, "version 1.0.0", "Store.Snapshot")
	c.stop()
	c = openClub(t, path, savepoint.Options{}, branchedRule)
	dbtest.Must(t)(c.Snapshot(t.Context(), "g"))
	c.stop()
	assert.Equal(t, 9, openClub(t, path, savepoint.Options{}, newRule, givesUp).points("g"))
}

func TestReplaysFrom_AGameThatHasLoadedSurvivesACrash(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("g", 0, 0) // The digest confirms their replay.
	c = openClub(t, dbfile.Copied(t, c.DB().Path()), savepoint.Options{}, newRule, givesUp)
	dbtest.OverBudget(c.DB(), "rally")
	c.hit("g", 1, 2)
	c = openClub(t, dbfile.Copied(t, c.DB().Path()), savepoint.Options{}, newRule, givesUp)
	assert.Equal(t, 6, c.points("g"))
}

// rallyHitGently rejects some of the old moves.
type rallyHitGently rallyHit

func (e rallyHitGently) Apply(s *rally, m savepoint.Meta) error {
	if e.N < 0 {
		return errors.New("no faults")
	}
	return rallyHitTwice(e).Apply(s, m)
}

func TestReplaysFrom_NoOperationInventsAState(t *testing.T) {
	ctx := t.Context()
	played := []int{0, 5, 0, 7, 0, 0} // The differences vanish.
	operations := map[string]func(c *club) *club{
		"compact": func(c *club) *club {
			_, _ = c.Compact(ctx, "g", savepoint.AtSeq(3)) // It may stop at an earlier snapshot.
			return c
		},
		"unarchive": func(c *club) *club {
			dbtest.Must(c.t)(c.Compact(ctx, "g", savepoint.AtSeq(5)))
			dbtest.Must(c.t)(c.Unarchive(ctx, "g"))
			return c
		},
		"fork": func(c *club) *club {
			_, err := c.Fork(ctx, "g", savepoint.AtSeq(3), "copy")
			assert.ErrorIs(c.t, err, savepoint.ErrNoPoint)
			dbtest.Must(c.t)(c.Fork(ctx, "g", savepoint.AtSeq(5), "copy"))
			assert.Zero(c.t, c.points("copy"))
			return c
		},
		"delete a snapshot": func(c *club) *club {
			_, err := c.DeleteSnapshot(ctx, "g", 5)
			assert.ErrorContains(c.t, err, "ReplaysFrom")
			return c
		},
		"import": func(c *club) *club {
			c.stop()
			return openClub(c.t, dbtest.Reimport(c.t, c.DB().Path(), c.kind), savepoint.Options{}, func(k *rallyKind) { *k = c.kind })
		},
	}
	for _, hit := range []savepoint.Event[rally]{rallyHitTwice{}, rallyHitGently{}} {
		for name, operation := range operations {
			t.Run(fmt.Sprintf("%s, %T", name, hit), func(t *testing.T) {
				o := savepoint.Options{Archive: dbtest.NewShelf()}
				c := openClub(t, dbtest.NewPath(t), o)
				c.hit("g", 5, -5, 7, -7, 0)
				c.stop()
				c = operation(openClub(t, c.DB().Path(), o, newRule, givesUp, func(k *rallyKind) { k.Events["hit"] = hit }))
				assert.Zero(t, c.points("g"))
				for seq := range uint64(5) {
					if s, err := c.At(ctx, "g", savepoint.AtSeq(seq+1)); err == nil {
						assert.Equal(t, played[seq+1], s.Value.Points, seq+1)
					} else if !errors.Is(err, savepoint.ErrCompacted) {
						assert.ErrorIs(t, err, savepoint.ErrNoPoint)
					}
				}
			})
		}
	}
}

// rallyBanner makes the state far larger than the machine's only snapshot, and counts its calls.
type rallyBanner struct{}

var bannerCalls atomic.Int64

func (rallyBanner) Apply(s *rally, _ savepoint.Meta) error {
	bannerCalls.Add(1)
	s.Points, s.Note = s.Points-1, strings.Repeat("x", 200<<10)
	return nil
}

func TestStart_ALargeRecordedStateGetsFewMoves(t *testing.T) {
	banners := func(k *rallyKind) { k.Events["banner"] = rallyBanner{} }
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, recordsMoves, banners)
	for i := range 4 * 80 {
		c.Go(t.Context(), fmt.Sprint(i%4), rallyBanner{})
	}
	c.stop()
	bannerCalls.Store(0)
	require.NoError(t, startError(t, c.DB().Path(), recordsMoves, banners, anotherBuild))
	assert.Positive(t, bannerCalls.Load())
	assert.LessOrEqual(t, bannerCalls.Load(), int64(50))
}
