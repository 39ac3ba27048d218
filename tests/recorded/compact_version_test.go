//go:build slow

package recorded_test

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A newer minor version compacts a game in which it has made no move, and then the previous release
// starts again.

type (
	tower struct {
		Floors map[int]bool
		Motto  string
	}
	// plainTower has removed a field.
	plainTower struct{ Floors map[int]bool }
	// flaggedTower has also added one, which old moves leave alone.
	flaggedTower struct {
		Flag   string
		Floors map[int]bool
	}
	// costedTower has added one that old moves fill in.
	costedTower struct {
		Floors map[int]bool
		Cost   int
	}
)

type built[S any] struct{ Floor int }

func (e built[S]) Apply(g *S, _ savepoint.Meta) error {
	var floors *map[int]bool
	switch g := any(g).(type) {
	case *tower:
		floors = &g.Floors
		g.Motto = banned
	case *plainTower:
		floors = &g.Floors
	case *flaggedTower:
		floors = &g.Floors
	case *costedTower:
		floors = &g.Floors
		g.Cost++
	}
	if *floors == nil {
		*floors = map[int]bool{}
	}
	(*floors)[e.Floor] = true
	return nil
}

var threeFloors = map[int]bool{1: true, 2: true, 3: true}

// A site is a database with the tower "g".
type site struct {
	at       dbtest.Place
	recorded bool
}

// onSite runs version 1.minor.0 with the state type S.
func onSite[S any](t *testing.T, s site, minor uint16, fn func(*savepoint.Store[S])) {
	k := savepoint.Kind[S]{
		Name:       "tower",
		Version:    savepoint.V(1, minor, 0),
		Events:     savepoint.Events[S]{"built": built[S]{}},
		Unrecorded: !s.recorded,
		Strategy:   savepoint.EventSourced,
	}
	if _, hasMotto := any(new(S)).(*tower); !hasMotto {
		k.Without = []string{"Motto"}
	}
	dbtest.UseWith(t, s.at, savepoint.Options{Logger: slog.New(slog.DiscardHandler)}, k, fn)
}

func newSite(t *testing.T, recorded bool) site {
	s := site{dbtest.Somewhere(t), recorded}
	onSite(t, s, 0, func(games *savepoint.Store[tower]) {
		dbtest.AppendAll(t, games, "g", built[tower]{1}, built[tower]{2}, built[tower]{3})
	})
	return s
}

// compactTower has version 1.1 compact the tower, after a snapshot if one is wanted.
func compactTower[S any](t *testing.T, s site, to uint64, snapshot bool) {
	onSite(t, s, 1, func(games *savepoint.Store[S]) {
		if snapshot {
			dbtest.Must(t)(games.Snapshot(t.Context(), "g"))
		}
		rep, err := games.Compact(t.Context(), "g", savepoint.AtSeq(to))
		require.NoError(t, err)
		require.Equal(t, to, rep.Base)
	})
}

func TestCompact_PreviousMinorVersionLoads(t *testing.T) {
	for name, c := range map[string]struct {
		compact func(*testing.T, site, uint64, bool)
		motto   string
	}{
		"same type":         {compactTower[tower], banned},
		"removed":           {compactTower[plainTower], ""},
		"removed and added": {compactTower[flaggedTower], ""},
	} {
		for _, recorded := range []bool{true, false} {
			for _, step := range []struct {
				to       uint64
				snapshot bool
			}{{2, false}, {3, false}, {3, true}} {
				t.Run(fmt.Sprint(name, " recorded=", recorded, step), func(t *testing.T) {
					s := newSite(t, recorded)
					c.compact(t, s, step.to, step.snapshot)
					onSite(t, s, 0, func(games *savepoint.Store[tower]) {
						g := dbtest.Load(t, games, "g").Value
						require.Equal(t, threeFloors, g.Floors)
						if step.to == 3 {
							require.Equal(t, c.motto, g.Motto)
						}
						dbtest.AppendAll(t, games, "g", built[tower]{4})
						dbtest.Verified(t, games, "g")
					})
				})
			}
		}
	}
}

func TestCompact_SnapshotOfANewerMinorVersion(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		s := newSite(t, recorded)
		onSite(t, s, 1, func(games *savepoint.Store[flaggedTower]) { dbtest.Must(t)(games.Snapshot(t.Context(), "g")) })
		onSite(t, s, 0, func(games *savepoint.Store[tower]) {
			dbtest.Must(t)(games.Compact(t.Context(), "g", savepoint.Latest()))
		})
		onSite(t, s, 0, func(games *savepoint.Store[tower]) {
			require.Equal(t, tower{threeFloors, banned}, dbtest.Load(t, games, "g").Value)
		})
	}
}

// The compaction must not change the state, and the previous release must not call it corrupt.
func TestCompact_StateThatOnlyTheNewerVersionCanHold(t *testing.T) {
	s := newSite(t, false)
	compactTower[costedTower](t, s, 3, false)
	onSite(t, s, 0, func(games *savepoint.Store[tower]) {
		_, err := games.Load(t.Context(), "g")
		require.ErrorIs(t, err, savepoint.ErrNewer)
		require.NotErrorIs(t, err, savepoint.ErrCorrupt)
	})
	onSite(t, s, 1, func(games *savepoint.Store[costedTower]) {
		require.Equal(t, costedTower{threeFloors, 3}, dbtest.Load(t, games, "g").Value)
	})
}

func TestCompact_PreviousMinorVersionOfKeep(t *testing.T) {
	at := dbtest.Somewhere(t)
	run := func(minor uint16, fn func(*keep.Store[tower])) {
		path, o := at(savepoint.Options{})
		db := dbtest.Open(t, path, o)
		games, err := keep.Register(db, keep.Kind[tower]{Name: "tower", Version: savepoint.V(1, minor, 0)})
		require.NoError(t, err)
		fn(games)
		require.NoError(t, db.Close())
	}
	want := &tower{Floors: threeFloors}
	run(0, func(games *keep.Store[tower]) {
		dbtest.Must(t)(games.Save(t.Context(), "g", want))
		want.Motto = "higher"
		dbtest.Must(t)(games.Save(t.Context(), "g", want))
	})
	run(1, func(games *keep.Store[tower]) {
		dbtest.Must(t)(games.Machines().Compact(t.Context(), "g", savepoint.Latest()))
	})
	run(0, func(games *keep.Store[tower]) {
		got, err := games.Load(t.Context(), "g")
		require.NoError(t, err)
		require.Equal(t, want, got.Value)
	})
}
