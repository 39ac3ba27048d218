package kinds_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// anotherBuild makes a release look like another executable, by giving it its own Phase function.
func anotherBuild(k *rallyKind) {
	phase := k.Phase
	k.Phase = func(s *rally) string { return phase(s) }
}

// givesUp declares that the release replays only the moves of its own version.
func givesUp(k *rallyKind) { k.ReplaysFrom = k.Version }

func recordsMoves(k *rallyKind) { k.Unrecorded, k.Recorded = false, true }

// startError returns the error of a plain start on a copy of a file.
func startError(t *testing.T, path string, changes ...func(*rallyKind)) error {
	t.Helper()
	db := dbtest.Open(t, dbfile.Copied(t, path), nil)
	_, err := savepoint.Register(db, newRallyKind(changes...))
	require.NoError(t, db.Close())
	return err
}

func TestVerdict_IsTheSameEverywhere(t *testing.T) {
	type changes = []func(*rallyKind)
	both := []string{"Meta.Version", "Kind.ReplaysFrom"}
	releases := map[string]struct {
		changes              changes
		unrecorded, recorded []string // the words of the refusal, or nil
	}{
		"unchanged":   {},
		"new version": {changes: changes{minorVersion(1)}},
		"forgotten":   {changes{hitsTwice}, append(both, "raise the minor version"), []string{"raise the minor version"}},
		"raised":      {changes{newRule}, append(both, "savepoint.V(1, 1, 0)"), nil},
		"branch":      {changes: changes{branchedRule}},
		"given up":    {changes: changes{newRule, givesUp}},
	}
	for _, recorded := range []bool{false, true} {
		for stored, last := range map[string]int{"in play": 3, "finished": 97} {
			var base changes
			if recorded {
				base = changes{recordsMoves}
			}
			c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, base...)
			c.hit("g", 1, 2, last)
			extract, file := c.extract(), c.DB().Path()
			c.stop()
			for name, r := range releases {
				t.Run(fmt.Sprintf("%s, %s, recorded=%t", name, stored, recorded), func(t *testing.T) {
					all := append(append(changes{anotherBuild}, base...), r.changes...)
					want := r.unrecorded
					if recorded {
						want = r.recorded
					}
					errs := []error{startError(t, file, all...)}
					for _, path := range []string{file, extract} {
						rep, err := rehearseClub(t, path, all...)
						assert.Empty(t, rep.Warnings)
						errs = append(errs, err)
					}
					for _, err := range errs {
						if want == nil {
							assert.NoError(t, err)
						} else {
							dbtest.AssertError(t, err, nil, want...)
						}
					}
				})
			}
		}
	}
}

func TestVerdict_DeletingABranchNeedsTheDeclaration(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("old", 1, 2, 3)
	path := c.DB().Path()
	c.stop()
	c = openClub(t, path, savepoint.Options{}, branchedRule)
	c.hit("new", 1, 2, 3)
	extract := c.extract()
	c.stop()
	for _, minor := range []uint16{1, 2} {
		_, err := rehearseClub(t, extract, newRule, minorVersion(minor))
		assert.ErrorContains(t, err, "Kind.ReplaysFrom: savepoint.V(1, 1, 0)")
		assert.ErrorContains(t, startError(t, path, anotherBuild, newRule, minorVersion(minor)), `"old"`)
		assert.NoError(t, startError(t, path, anotherBuild, newRule, givesUp, minorVersion(minor)))
	}
	err := startError(t, path, minorVersion(2), givesUp, minorVersion(1))
	assert.ErrorContains(t, err, "ReplaysFrom is 1.2.0")
}

// rallyWind reads data that changes, and counts its calls.
type rallyWind struct{}

var windSpeed, windCalls atomic.Int64

func (rallyWind) Apply(s *rally, _ savepoint.Meta) error {
	windCalls.Add(1)
	s.Note = fmt.Sprint(windSpeed.Load())
	return nil
}

func windy(k *rallyKind) { k.Events["wind"] = rallyWind{} }

func TestVerdict_AnUnchangedBinaryAlwaysStarts(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, windy)
	dbtest.AppendAll(t, c.Store, "g", rallyWind{}, rallyWind{})
	crashed, path := dbfile.Copied(t, c.DB().Path()), c.DB().Path()
	c.stop()
	imported := dbtest.Reimport(t, path, c.kind)
	windSpeed.Add(1)
	for _, path := range []string{crashed, path, imported} {
		assert.NoError(t, startError(t, path, windy))
	}
	assert.Error(t, startError(t, path, windy, anotherBuild))

	// The commands can repair the games with a binary that a start refuses.
	db := dbtest.Open(t, path, nil)
	bridge.Of(db).LeaveRollbacks()
	dbtest.Must(t)(savepoint.Register(db, newRallyKind(windy, anotherBuild)))
	require.NoError(t, db.Close())
	assert.Error(t, startError(t, path, windy, anotherBuild), "a command does not vouch for the binary")
}

func TestVerdict_ACorruptGameDoesNotStopANewBuild(t *testing.T) {
	ledger := func(k *rallyKind) { k.Name = "ledger" } // as package dbfile expects
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, ledger)
	c.hit("g", 1, 2, 3)
	c.stop()
	dbfile.CorruptValues(t, c.DB().Path(), "events", "g", 2)
	assert.NoError(t, startError(t, c.DB().Path(), ledger, anotherBuild))
}

func TestVerdict_AStartHasAFixedBudget(t *testing.T) {
	for name, size := range map[string]struct{ games, moves int }{"many games": {300, 100}, "one long game": {1, 30_000}} {
		t.Run(name, func(t *testing.T) {
			noSnapshots := func(k *rallyKind) { k.Strategy, k.Labels, k.Phase, k.Final = savepoint.EventSourced, nil, nil, nil }
			c := openClub(t, dbtest.NewPath(t), savepoint.Options{}, windy, noSnapshots)
			for i := range size.games * size.moves {
				c.Go(t.Context(), fmt.Sprint(i/size.moves), rallyWind{})
			}
			c.stop()
			db := dbtest.Open(t, c.DB().Path(), &savepoint.Options{NoVerify: true})
			windCalls.Store(0)
			dbtest.Must(t)(savepoint.Register(db, newRallyKind(windy, noSnapshots, minorVersion(1))))
			assert.Positive(t, windCalls.Load())
			assert.LessOrEqual(t, windCalls.Load(), int64(10_000))
		})
	}
}

func TestVerdict_ARefusedStartLeavesTheFileToThePreviousRelease(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("g", 1, 2)
	path := dbfile.Copied(t, c.DB().Path()) // as after a crash
	db := dbtest.Open(t, path, nil)
	for range 2 {
		_, err := savepoint.Register(db, newRallyKind(newRule))
		dbtest.AssertError(t, err, nil, "stop it cleanly", "Meta.Version", "Kind.ReplaysFrom")
	}
	_, err := savepoint.Register(db, newRallyKind(newRule, givesUp))
	assert.ErrorContains(t, err, "stop it cleanly")
	require.NoError(t, db.Close())

	openClub(t, path, savepoint.Options{}).stop()
	assert.Equal(t, 3, openClub(t, path, savepoint.Options{}, newRule, givesUp).points("g"))
}

func TestReplaysFrom_OnlyOldUnrecordedPastsAreLost(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, _ context.Context) {
		ctx := t.Context()
		path := dbtest.NewPath(t)
		c := openClub(t, path, savepoint.Options{})
		c.hit("vanishing", 5, -5, 0) // Only the first state differs under the new rule.
		c.hit("active", 1, 2, 3)
		c.hit("finished", 1, 2, 97)
		c.stop()
		c = openClub(t, path, savepoint.Options{}, recordsMoves)
		c.hit("recorded", 1, 2, 3)
		c.stop()

		archiving := func(k *rallyKind) { k.Retention.ArchiveAfter = 24 * time.Hour }
		c = openClub(t, path, savepoint.Options{Archive: dbtest.NewShelf()}, newRule, givesUp, archiving)
		c.hit("active", 10, 10)
		at := func(id string, seq uint64) (int, error) {
			s, err := c.At(ctx, id, savepoint.AtSeq(seq))
			return s.Value.Points, err
		}
		for _, id := range []string{"vanishing", "active", "finished"} {
			_, err := at(id, 1)
			dbtest.AssertError(t, err, savepoint.ErrNoPoint, "ReplaysFrom", "before version 1.1.0")
			rep := dbtest.Succeeds[*report.Verify](t)(c.Verify(ctx, id))
			assert.True(t, rep.OK(), rep)
			assert.False(t, rep.Unreplayable)
		}
		assert.Equal(t, 26, dbtest.Succeeds[int](t)(at("active", 4)))
		assert.Equal(t, 3, dbtest.Succeeds[int](t)(at("recorded", 2)))
		assert.NoError(t, dbtest.Revert(t, c.Store, "active", savepoint.AtSeq(3)))
		assert.ErrorIs(t, dbtest.Revert(t, c.Store, "active", savepoint.AtSeq(2)), savepoint.ErrNoPoint)
		assert.NoError(t, c.DB().Rehearse(ctx))

		time.Sleep(72 * time.Hour) // for the background verification and retention
		_, err := at("finished", 1)
		assert.ErrorIs(t, err, savepoint.ErrCompacted)
		want := map[string]int{"vanishing": 0, "active": 6, "finished": 100, "recorded": 6}
		for id, points := range want {
			assert.Equal(t, points, c.points(id), id)
		}
		assert.NoError(t, c.Purge(ctx, "finished"))
		assert.Empty(t, c.DB().Health().Reasons)
		assert.NotContains(t, c.logged(), "level=ERROR")
		assert.NotContains(t, c.logged(), "differ")

		c = openClub(t, dbtest.Reimport(t, path, newRallyKind(newRule, givesUp)), savepoint.Options{}, newRule, givesUp)
		assert.Equal(t, 6, c.points("active"))
		_, err = at("vanishing", 1)
		assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	})
}

// A game that the sample has missed must not load with another state than was played.
func TestReplaysFrom_UnconfirmedLastMovesDoNotLoad(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	c.hit("same", 0)
	dbtest.OverBudget(c.DB(), "rally")
	c.hit("busy", 1, 2) // It gets no digest.
	path := dbfile.Copied(t, c.DB().Path())
	assert.ErrorContains(t, startError(t, path, newRule, givesUp), "stop it cleanly")

	db := dbtest.Open(t, path, nil)
	bridge.Of(db).AcceptRules()
	s, err := savepoint.Register(db, newRallyKind(newRule, givesUp))
	require.NoError(t, err)
	_, err = s.Load(t.Context(), "busy")
	dbtest.AssertError(t, err, savepoint.ErrProgram, "Kind.ReplaysFrom", "Store.Snapshot")
	dbtest.Load(t, s, "same")

	dbtest.Must(t)(db.RecoverAll(t.Context(), savepoint.RecoverAllOptions{AcceptReplays: true}))
	assert.Equal(t, 6, dbtest.Load(t, s, "busy").Value.Points)
}

func TestReplaysFrom_RedactKeepsTheResult(t *testing.T) {
	c := openClub(t, dbtest.NewPath(t), savepoint.Options{})
	dbtest.AppendAll(t, c.Store, "g", rallyHit{1, "a"}, rallyHit{2, "b"}, rallyHit{3, "secret"})
	c.stop()
	c = openClub(t, c.DB().Path(), savepoint.Options{}, newRule, givesUp)
	require.NoError(t, c.Redact(t.Context(), "g", []uint64{3}, func(r *savepoint.Record[rally]) error {
		r.Event = rallyHitTwice{3, "x"}
		return nil
	}))
	assert.Equal(t, rally{6, "x"}, dbtest.Load(t, c.Store, "g").Value)
	_, err := c.At(t.Context(), "g", savepoint.AtSeq(2))
	assert.ErrorIs(t, err, savepoint.ErrNoPoint)
}

type (
	countedRally struct {
		Points, Hits int
		Note         string
	}
	countedHit rallyHit
)

func (e countedHit) Apply(s *countedRally, _ savepoint.Meta) error {
	s.Points += e.N
	s.Hits++
	return nil
}

func TestVerdict_ANewCounterGetsNoWarning(t *testing.T) {
	for _, strategy := range dbtest.EventStrategies {
		o := savepoint.Options{Strategy: strategy}
		c := openClub(t, dbtest.NewPath(t), o, func(k *rallyKind) {
			k.Events, k.Phase, k.Final, k.Labels = savepoint.Events[rally]{"hit": rallyHit{}}, nil, nil, nil
		})
		c.hit("g", 1, 2, 3)
		extract, file := c.extract(), c.DB().Path()
		c.stop()
		counting := savepoint.Kind[countedRally]{
			Name: "rally", Version: savepoint.V(1, 1, 0), Events: savepoint.Events[countedRally]{"hit": countedHit{}}, Unrecorded: true,
		}
		for _, path := range []string{extract, file} {
			o.ReadOnly = path == extract
			db := dbtest.Open(t, path, &o)
			dbtest.Must(t)(savepoint.Register(db, counting))
			var rep findings.Report
			assert.NoError(t, bridge.Of(db).Rehearse(t.Context(), &rep), strategy)
			assert.Empty(t, rep.Warnings, strategy)
		}
	}
}
