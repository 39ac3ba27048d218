package kinds_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/view"
)

// playedClub returns a closed file in which the game "g" has had 1, 3 and 6 points.
func playedClub(t *testing.T, changes ...func(*rallyKind)) string {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, changes...)
	c.hit("g", 1, 2, 3)
	c.stop()
	return c.DB().Path()
}

func (c *club) replay(id string, from uint64) (points []int, err error) {
	v := view.New(c.Store, func(r *rally, _ string) int { return r.Points })
	for s, err := range v.States(c.t.Context(), id, "", savepoint.AtSeq(from)) {
		if err != nil {
			return points, err
		}
		points = append(points, s.Value)
	}
	return points, nil
}

// pastReaders return the points that the game "g" had after record 2.
var pastReaders = map[string]func(c *club) (int, error){
	"At": func(c *club) (int, error) {
		s, err := c.At(c.t.Context(), "g", savepoint.AtSeq(2))
		return s.Value.Points, err
	},
	"States": func(c *club) (int, error) {
		points, err := c.replay("g", 0)
		if err != nil {
			assert.Empty(c.t, points)
			return 0, err
		}
		return points[1], nil
	},
	"Fork": func(c *club) (int, error) {
		if _, err := c.Fork(c.t.Context(), "g", savepoint.AtSeq(2), "fork"); err != nil {
			return 0, err
		}
		return c.points("fork"), nil
	},
	"undo": func(c *club) (int, error) {
		err := dbtest.Revert(c.t, c.Store, "g", savepoint.BeforeLast())
		return c.points("g"), err
	},
	"Recover": func(c *club) (int, error) {
		_, err := c.Recover(c.t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(2)})
		return c.points("g"), err
	},
}

type rallyHitRejected rallyHit

func (rallyHitRejected) Apply(*rally, savepoint.Meta) error { return errors.New("out") }

func TestRules_ThePastIsTrueOrRefused(t *testing.T) {
	releases := map[string]func(*rallyKind){
		"declared":      newRule,
		"undeclared":    hitsTwice,
		"rejected move": func(k *rallyKind) { newRule(k); k.Events["hit"] = rallyHitRejected{} },
		"migration":     func(k *rallyKind) { hitsTwice(k); rallyMigration(unchangedDoc)(k) },
	}
	for reader, read := range pastReaders {
		for name, release := range releases {
			t.Run(reader+"/"+name, func(t *testing.T) {
				long.OneIn(t, 3)
				c := openClub(t, playedClub(t), savepoint.Options{}, release)
				_, err := read(c)
				dbtest.AssertError(t, err, savepoint.ErrNoPoint, "the rules have changed", "Meta.Version")
				assert.Equal(t, 6, c.points("g"))
				assert.Empty(t, c.DB().Health().Reasons)
			})
		}
		t.Run(reader+"/branch", func(t *testing.T) {
			points, err := read(openClub(t, playedClub(t), savepoint.Options{}, branchedRule))
			require.NoError(t, err)
			assert.Equal(t, 3, points)
		})
	}
}

func TestRules_UndoStopsAtTheChange(t *testing.T) {
	c := openClub(t, playedClub(t), savepoint.Options{}, newRule)
	c.hit("g", 10)
	points, err := c.replay("g", 3)
	require.NoError(t, err)
	assert.Equal(t, []int{6, 26}, points)

	require.NoError(t, dbtest.Revert(t, c.Store, "g", savepoint.BeforeLast()))
	refused, ok := errors.AsType[*savepoint.RefusedError](dbtest.Revert(t, c.Store, "g", savepoint.BeforeLast()))
	require.True(t, ok)
	assert.EqualError(t, refused.Why, "the game cannot return to that move, because the rules have changed")
	assert.Equal(t, 6, c.points("g"))
}

// Once the snapshot at the change is gone, a replay of this release's own moves starts among the old ones.
func TestRules_APrunedSnapshotDoesNotRevealAFalseState(t *testing.T) {
	c := openClub(t, playedClub(t), savepoint.Options{}, newRule)
	c.hit("g", 10, 10)
	dbtest.Must(t)(c.Snapshot(t.Context(), "g"))
	dbtest.Must(t)(c.DeleteSnapshot(t.Context(), "g", 3))
	_, err := c.At(t.Context(), "g", savepoint.AtSeq(4))
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
}

func TestRules_EachStoredTraceContradicts(t *testing.T) {
	eventSourced := func(k *rallyKind) { k.Strategy = savepoint.EventSourced }
	for name, end := range map[string]func(c *club){
		"the digest in the head": func(*club) {},
		"the digest of a deletion": func(c *club) {
			dbtest.Must(c.t)(c.Delete(c.t.Context(), "g"))
			c.hit("g", 0)
		},
		"the state of an undo": func(c *club) {
			require.NoError(c.t, dbtest.Revert(c.t, c.Store, "g", savepoint.BeforeLast()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := openClub(t, playedClub(t, eventSourced), savepoint.Options{}, eventSourced)
			end(c)
			c.stop()
			_, err := openClub(t, c.DB().Path(), savepoint.Options{}, eventSourced, newRule).At(t.Context(), "g", savepoint.AtSeq(1))
			assert.ErrorIs(t, err, savepoint.ErrNoPoint)
		})
	}
}

func TestRules_RebuildMakesThePastReadable(t *testing.T) {
	c := openClub(t, playedClub(t), savepoint.Options{}, newRule)
	dbtest.Rebuild(t, c.Store, "g")
	points, err := c.replay("g", 1)
	require.NoError(t, err)
	assert.Equal(t, []int{2, 6, 12, 12}, points)
}

func TestRules_RecoverTriesTheNextPoint(t *testing.T) {
	c := openClub(t, playedClub(t), savepoint.Options{}, newRule)
	c.hit("g", 10)
	rep, err := c.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(2), Else: []savepoint.Point{savepoint.AtSeq(3)}})
	require.NoError(t, err)
	assert.EqualValues(t, 3, rep.Seq)
	assert.NotContains(t, c.logged(), "cannot be confirmed")
}

func TestRules_ARecoveryFromCorruptionIsNeverRefused(t *testing.T) {
	asLedger := func(k *rallyKind) { k.Name = "ledger" } // the kind that package dbfile corrupts
	for name, o := range map[string]savepoint.RecoverOptions{
		"partial":        {Partial: true},
		"a chosen point": {To: savepoint.AtSeq(1)},
	} {
		for release, warns := range map[string]bool{"new rule": true, "same rules": false} {
			t.Run(name+"/"+release, func(t *testing.T) {
				path := playedClub(t, asLedger)
				dbfile.CorruptValues(t, path, "snapshots", "g", 3)
				dbfile.CorruptValues(t, path, "events", "g", 3)
				c := openClub(t, path, savepoint.Options{}, asLedger, func(k *rallyKind) {
					if warns {
						newRule(k)
					}
				})
				_, err := c.Recover(t.Context(), "g", o)
				require.NoError(t, err)
				assert.Positive(t, c.points("g"))
				if warns {
					assert.Regexp(t, `WARN.*cannot be confirmed: the rules have changed.*id=g`, c.logged())
				} else {
					assert.NotContains(t, c.logged(), "cannot be confirmed")
				}
			})
		}
	}
	t.Run("a contradicted point", func(t *testing.T) {
		path := playedClub(t, asLedger)
		c := openClub(t, path, savepoint.Options{}, asLedger, newRule)
		c.hit("g", 1, 1)
		c.stop()
		dbfile.CorruptValues(t, path, "snapshots", "g", 5)
		dbfile.CorruptValues(t, path, "events", "g", 4)
		c = openClub(t, path, savepoint.Options{}, asLedger, newRule)
		dbtest.Must(t)(c.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(2)}))
		assert.Contains(t, c.logged(), "cannot be confirmed")
	})
}

func TestRules_ARebuildSurvivesTheNextMinorVersion(t *testing.T) {
	for name, fixed := range map[string]func(*rallyKind){"fixed in 1.0": hitsTwice, "fixed in 1.1": newRule} {
		t.Run(name, func(t *testing.T) {
			path := playedClub(t)
			c := openClub(t, path, savepoint.Options{}, fixed)
			dbtest.Rebuild(t, c.Store, "g")
			before, err := c.replay("g", 1)
			require.NoError(t, err)
			c.stop()

			c = openClub(t, path, savepoint.Options{}, fixed, minorVersion(2)) // No rule has changed.
			after, err := c.replay("g", 1)
			assert.NoError(t, err)
			assert.Equal(t, before, after)
			dbtest.Rebuild(t, c.Store, "g")
			assert.NoError(t, dbtest.Revert(t, c.Store, "g", savepoint.BeforeLast()), "after another Rebuild")
		})
	}
}

type narrowRally struct {
	Points int
	Speed  float32
}

type wideRally struct {
	Points int
	Speed  float64
}

type (
	narrowHit struct{ N int }
	wideHit   struct{ N int }
	wideTwice struct{ N int }
)

func (e narrowHit) Apply(s *narrowRally, _ savepoint.Meta) error {
	s.Points, s.Speed = s.Points+e.N, s.Speed+0.1
	return nil
}

func (e wideHit) Apply(s *wideRally, _ savepoint.Meta) error {
	s.Points, s.Speed = s.Points+e.N, s.Speed+0.1
	return nil
}

func (e wideTwice) Apply(s *wideRally, m savepoint.Meta) error {
	return wideHit{2 * e.N}.Apply(s, m)
}

func kindOfHits[S any](minor uint16, hit savepoint.Event[S]) savepoint.Kind[S] {
	return savepoint.Kind[S]{Name: "rally", Version: savepoint.V(1, minor, 0), Events: savepoint.Events[S]{"hit": hit}, Unrecorded: true}
}

func narrowFile(t *testing.T, undo bool) string {
	path := dbtest.NewPath(t)
	dbtest.WithKind(t, path, savepoint.Options{}, kindOfHits[narrowRally](0, narrowHit{}), func(s *savepoint.Store[narrowRally]) {
		dbtest.AppendAll[narrowRally](t, s, "g", narrowHit{1}, narrowHit{2}, narrowHit{3})
		if undo {
			require.NoError(t, dbtest.Revert(t, s, "g", savepoint.BeforeLast()))
		}
	})
	return path
}

func TestRules_AWiderFloatDoesNotHideAChangedRule(t *testing.T) {
	s := dbtest.OpenKind(t, narrowFile(t, false), savepoint.Options{}, kindOfHits[wideRally](1, wideTwice{}))
	require.Equal(t, 6, dbtest.Load(t, s, "g").Value.Points)
	_, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
}

func TestRules_AWiderFloatKeepsThePastOfAGameWithAnUndo(t *testing.T) {
	for _, undo := range []bool{false, true} {
		s := dbtest.OpenKind(t, narrowFile(t, undo), savepoint.Options{}, kindOfHits[wideRally](0, wideHit{}))
		_, err := s.At(t.Context(), "g", savepoint.AtSeq(1))
		assert.NoError(t, err, "undo: %v", undo)
	}
}

func TestRules_ARemovedResumeKeepsThePastReadable(t *testing.T) {
	clock := dbtest.NewClock()
	resume := func(k *rallyKind) { k.Resume = func(s *rally, paused time.Duration) { s.Note = paused.String() } }
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{Now: clock.Now}, resume)
	c.hit("g", 1, 2, 3)
	clock.Turn(time.Minute)
	require.NoError(t, dbtest.Revert(t, c.Store, "g", savepoint.BeforeLast()))
	c.stop()
	c = openClub(t, c.DB().Path(), savepoint.Options{Now: clock.Now}, minorVersion(1)) // the same Apply
	points, err := c.replay("g", 1)
	assert.NoError(t, err)
	assert.Equal(t, []int{1, 3, 6, 3}, points)
}

// The last snapshot of the old version must keep its version, or it would be pruned.
func TestRules_ASnapshotByHandKeepsTheNewMovesReadable(t *testing.T) {
	for _, byHand := range []bool{false, true} {
		c := openClub(t, playedClub(t), savepoint.Options{}, newRule, func(k *rallyKind) { k.Snapshot.Events = 2 })
		if byHand {
			dbtest.Must(t)(c.Snapshot(t.Context(), "g"))
		}
		for range 30 {
			c.hit("g", 1)
		}
		_, err := c.replay("g", 4)
		assert.NoError(t, err, "by hand: %v", byHand)
	}
}

// 1.1 changes the rule and 1.2 does not. Redact rewrites the last snapshot of 1.1.
func TestRules_RedactKeepsThePastTrue(t *testing.T) {
	for _, byHand := range []bool{false, true} {
		t.Run(fmt.Sprint("by hand=", byHand), func(t *testing.T) {
			path := playedClub(t)
			c := openClub(t, path, savepoint.Options{}, newRule)
			if byHand {
				dbtest.Must(t)(c.Snapshot(t.Context(), "g"))
			}
			dbtest.AppendAll[rally](t, c.Store, "g", rallyHitTwice{1, "a"}, rallyHitTwice{1, "secret"})
			c.stop()
			c = openClub(t, path, savepoint.Options{}, newRule, minorVersion(2))
			c.hit("g", 1, 1)
			dbtest.Must(t)(c.Snapshot(t.Context(), "g"))
			require.NoError(t, c.Redact(t.Context(), "g", []uint64{5}, func(r *savepoint.Record[rally]) error {
				r.Event = rallyHitTwice{1, "x"}
				return nil
			}))
			for i, want := range []int{1, 3, 6, 8, 10, 12, 14} {
				if s, err := c.At(t.Context(), "g", savepoint.AtSeq(uint64(i+1))); err == nil {
					assert.Equal(t, want, s.Value.Points, "record %d", i+1)
				}
			}
			c.stop()
			assert.Equal(t, 14, openClub(t, path, savepoint.Options{}, newRule, minorVersion(2)).points("g"), "load")
		})
	}
}

type rallyHitThrice rallyHit

func (e rallyHitThrice) Apply(s *rally, m savepoint.Meta) error {
	return rallyHit{3 * e.N, e.Note}.Apply(s, m)
}

func TestRules_ARebuildDoesNotExcuseALaterChange(t *testing.T) {
	path := playedClub(t)
	c := openClub(t, path, savepoint.Options{}, newRule)
	dbtest.Rebuild(t, c.Store, "g")
	c.stop()
	_, err := openClub(t, path, savepoint.Options{}, minorVersion(2), func(k *rallyKind) { k.Events["hit"] = rallyHitThrice{} }).replay("g", 1)
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
}

func TestRules_ThePastIsCheckedAcrossOtherChanges(t *testing.T) {
	t.Run("a migration of a game without a snapshot", func(t *testing.T) {
		path := playedClub(t, func(k *rallyKind) { k.Snapshot.OnClose = savepoint.Off })
		c := openClub(t, path, savepoint.Options{}, rallyMigration(unchangedDoc))
		c.hit("g", 1)
		c.stop()
		c = openClub(t, path, savepoint.Options{}, rallyMigration(unchangedDoc), hitsTwice, func(k *rallyKind) { k.Version.Minor++ })
		for seq := range uint64(3) {
			_, err := c.At(t.Context(), "g", savepoint.AtSeq(seq+1))
			assert.ErrorIs(t, err, savepoint.ErrNoPoint, "record %d", seq+1)
			_, err = c.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(seq + 1)})
			assert.ErrorIs(t, err, savepoint.ErrNoPoint, "Recover to record %d", seq+1)
		}
	})
	t.Run("a rollback that has stored the older version's events", func(t *testing.T) {
		path := playedClub(t, func(k *rallyKind) { k.Snapshot.OnClose = savepoint.Off })
		c := openClub(t, path, savepoint.Options{}, rallyMigration(unchangedDoc))
		_, err := c.Migrate(t.Context(), savepoint.MigrateOptions{})
		require.NoError(t, err)
		_, err = c.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true, TakeBack: true})
		require.NoError(t, err)
		rolledBack := dbtest.Load(t, c.Store, "g").Seq
		c.stop()
		c = openClub(t, path, savepoint.Options{}, rallyMigration(unchangedDoc))
		c.hit("g", 1)
		c.stop()
		c = openClub(t, path, savepoint.Options{}, rallyMigration(unchangedDoc), hitsTwice, func(k *rallyKind) { k.Version.Minor++ })
		_, err = c.At(t.Context(), "g", savepoint.AtSeq(rolledBack))
		assert.ErrorIs(t, err, savepoint.ErrNoPoint)
		points, err := c.replay("g", rolledBack-1)
		assert.ErrorIs(t, err, savepoint.ErrNoPoint)
		assert.LessOrEqual(t, len(points), 1, "the replay ends before the rollback")
	})
	t.Run("SnapshotOnly", func(t *testing.T) {
		c := openClub(t, playedClub(t), savepoint.Options{}, newRule, func(k *rallyKind) { k.Strategy = savepoint.SnapshotOnly })
		_, err := c.At(t.Context(), "g", savepoint.AtSeq(2))
		assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	})
}
