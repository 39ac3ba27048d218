package rollback_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
)

// This file tests what a rollback by the command stores and loses in a game with a tick.

// A siege is too large for a digest at each move.
type siege struct {
	Ticks, Damage int
	Walls         []int
}

type (
	besieged struct{ Walls int }
	volley   struct{}
	barrage  struct{} // volley after a balance patch, which matters from tick patchedFrom on
)

const patchedFrom = 30

func (e besieged) Apply(s *siege, meta sp.Meta) error {
	random := meta.Rand()
	for range e.Walls {
		s.Walls = append(s.Walls, 1<<20+random.IntN(1<<20))
	}
	return nil
}

func (volley) Apply(s *siege, _ sp.Meta) error {
	s.Ticks++
	s.Damage++
	return nil
}

func (barrage) Apply(s *siege, meta sp.Meta) error {
	if s.Ticks >= patchedFrom {
		s.Damage++
	}
	return volley{}.Apply(s, meta)
}

func siegeKind(strategy sp.Strategy, version sp.Version, tick sp.Event[siege]) sp.Kind[siege] {
	k := sp.Kind[siege]{Name: "siege", Version: version, Strategy: strategy, Unrecorded: true,
		Events: sp.Events[siege]{"besieged": besieged{}, "tick": tick}}
	if version == v2 {
		negate := sp.StructMigration(func(s siege) (siege, error) {
			s.Walls[0] = -s.Walls[0]
			return s, nil
		})
		k.Migrations = []sp.Migration{{From: v1, To: v2, Up: negate, Down: negate}}
	}
	return k
}

// sieges is a server with some matches.
type sieges struct {
	*sp.Store[siege]
	t    *testing.T
	tick sp.Event[siege]
	ids  []string
}

func startSieges(t *testing.T, path string, k sp.Kind[siege], n int) sieges {
	s := sieges{Store: served(t, path, k), t: t, tick: k.Events["tick"]}
	for i := range n {
		s.ids = append(s.ids, fmt.Sprint("m", i))
		s.Go(t.Context(), s.ids[i], besieged{56000 / n})
	}
	require.NoError(t, s.DB().Flush(t.Context()))
	return s
}

func (s sieges) play(ticks int) {
	for range ticks {
		for _, id := range s.ids {
			s.Go(s.t.Context(), id, s.tick, sp.Within(100*time.Millisecond))
		}
	}
	require.NoError(s.t, s.DB().Flush(s.t.Context()))
}

// stored returns the size of the matches' records, and how many of those hold a full state.
func (s sieges) stored(db *sp.DB) (size, states int) {
	for _, id := range s.ids {
		log := machinelog.Log{Source: bridge.Of(db).Engine(), Key: record.MachineKey("siege", id)}
		must(log.Walk(s.t.Context(), machinelog.Records(0, engine.All), func(e *machinelog.Entry) error {
			if size += len(e.Bytes); e.Whole() {
				states++
			}
			return e.Err
		}))
	}
	return size, states
}

// expect checks that the previous release has the matches as the newer one has left them.
func (s sieges) expect(old *sp.Store[siege], ticks, damage int) {
	s.t.Helper()
	for _, id := range s.ids {
		got := must(old.Load(s.t.Context(), id)).Value
		require.Equal(s.t, []int{ticks, damage}, []int{got.Ticks, got.Damage}, id)
		require.Positive(s.t, got.Walls[0], "Down has run once")
	}
}

func TestCost_TicksStoreNoStates(t *testing.T) {
	for name, c := range map[string]struct {
		strategy      sp.Strategy
		version       sp.Version
		tick          sp.Event[siege]
		before        int // ticks before the command
		statesPerGame int // from the command, an upgrade and Close
	}{
		"unchanged":                      {sp.Hybrid, v1, volley{}, 70, 0},
		"unchanged, without snapshots":   {sp.EventSourced, v1, volley{}, 70, 2},
		"same version, rule shows":       {sp.Hybrid, v1, barrage{}, 70, 2},
		"same version, rule shows later": {sp.Hybrid, v1, barrage{}, 1, 0},
		"minor":                          {sp.Hybrid, sp.V(1, 1, 0), barrage{}, 70, 2},
		"major":                          {sp.Hybrid, v2, barrage{}, 70, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, previous := shortPath(t), siegeKind(c.strategy, v1, volley{})
			s := startSieges(t, path, siegeKind(c.strategy, c.version, c.tick), 8)
			if c.version == v2 {
				for _, id := range s.ids {
					state := must(s.Load(t.Context(), id)).Value
					state.Walls[0] = -state.Walls[0]
					must(s.Save(t.Context(), id, state))
				}
			}
			s.play(c.before)
			if c.strategy == sp.Hybrid {
				must(s.Snapshot(t.Context(), s.ids[0]))
			}
			_, before := s.stored(s.DB())
			rollBack(t, path, cli.Kind(previous))
			s.play(1)
			size, states := s.stored(s.DB())
			s.play(1)
			_, next := s.stored(s.DB())
			require.Equal(t, states, next, "a tick stores no state") // 150 such ticks would take minutes.
			s.play(149)
			assert.NotContains(t, rehearse(t, 0, path, cli.Kind(previous)), "skipped siege")
			s.play(1)
			sizeNow, statesNow := s.stored(s.DB())
			t.Logf("151 ticks of 8 matches add %d bytes of records", sizeNow-size)
			assert.Equal(t, states, statesNow, "neither ticks nor a rehearsal store a state")
			want := must(s.Load(t.Context(), s.ids[0])).Value
			require.NoError(t, s.DB().Close())

			old := served(t, path, previous)
			s.expect(old, want.Ticks, want.Damage)
			_, states = s.stored(old.DB())
			assert.Equal(t, c.statesPerGame*len(s.ids), states-before)
			requireSound(t, old, s.ids...)
		})
	}
}

// Many machines are handed back before the pause, and a few during it.
func TestCost_ManyMachines(t *testing.T) {
	path, previous := shortPath(t), siegeKind(sp.Hybrid, v1, volley{})
	s := startSieges(t, path, siegeKind(sp.Hybrid, sp.V(1, 1, 0), barrage{}), 300)
	rollBack(t, path, cli.Kind(previous))
	s.play(patchedFrom + 1)
	require.NoError(t, s.DB().Close())
	s.expect(served(t, path, previous), patchedFrom+1, patchedFrom+2)
}

func TestCost_KillBeforeTheHandover(t *testing.T) {
	for _, version := range []sp.Version{v1, sp.V(1, 1, 0)} {
		path, previous, newer := shortPath(t), siegeKind(sp.Hybrid, v1, volley{}), siegeKind(sp.Hybrid, version, barrage{})
		s := startSieges(t, path, newer, 8)
		rollBack(t, path, cli.Kind(previous))
		s.play(patchedFrom + 3)
		killed := dbfile.Copied(t, path)

		db := openServed(t, killed)
		old, err := sp.Register(db, previous)
		if version == v1 { // Only the replay can show that the rule has changed.
			require.NoError(t, err)
			_, err = old.Load(t.Context(), s.ids[0])
		}
		require.ErrorContains(t, err, `run "rollback <file.db>" with this binary while the newer release is running`)
		require.NoError(t, db.Close())

		again := served(t, killed, newer)
		rollBack(t, killed, cli.Kind(previous))
		require.NoError(t, again.DB().Close())
		s.expect(served(t, killed, previous), patchedFrom+3, patchedFrom+6)
	}
}

// If Down fails for a state that is reached after the command, the rollback must not complete.
func TestCost_DownFailsLater(t *testing.T) {
	path, previous, newer := shortPath(t), potKind(sp.Hybrid), pickyPots()
	games := served(t, path, newer)
	rollBack(t, path, cli.Kind(previous))
	must(games.Append(t.Context(), "g", bet{N: 13}))
	assert.Contains(t, command(t, 3, []string{"rehearse", path}, cli.Kind(previous)), "unlucky")
	assert.ErrorContains(t, games.DB().Close(), "repeat the command rollback")
	_, err := sp.Register(openServed(t, path), previous)
	assert.ErrorIs(t, err, sp.ErrNewer)
}

// pickyPots cannot roll back a pot of 13 chips.
func pickyPots() sp.Kind[pot] {
	k := potKind(sp.Hybrid)
	k.Version = v2
	k.Migrations = []sp.Migration{{From: v1, To: v2,
		Up: func(d sp.Doc) (sp.Doc, error) { return d, nil },
		Down: sp.StructMigration(func(p pot) (pot, error) {
			if p.Chips == 13 {
				return p, fmt.Errorf("%d is unlucky", p.Chips)
			}
			return p, nil
		})}}
	return k
}

func TestCost_ListsWhatRedactRefuses(t *testing.T) {
	for _, version := range []sp.Version{sp.V(1, 1, 0), v2} {
		ctx, path, previous := t.Context(), shortPath(t), potKind(sp.Hybrid)
		old := served(t, path, previous)
		for _, id := range []string{"touched", "untouched"} {
			must(old.Append(ctx, id, bet{N: 1}, sp.By("Mirabel")))
		}
		require.NoError(t, old.DB().Close())
		games := served(t, path, jackpotKind(sp.Hybrid, version))
		must(games.Append(ctx, "touched", richBet{N: 1}))
		for range 2 {
			out := rollBack(t, path, cli.Kind(previous))
			assert.Contains(t, out, "Redact will refuse")
			assert.Contains(t, out, "undo and forks fail there")
			assert.Contains(t, out, `the 1 machine that the newer release has written to so far: "touched".`)
		}
		require.NoError(t, games.DB().Close())
		old = served(t, path, previous)
		forget := func(r *sp.Record[pot]) error { r.Actor = ""; return nil }
		assert.NoError(t, old.Redact(ctx, "untouched", []uint64{1}, forget))
		assert.ErrorIs(t, old.Redact(ctx, "touched", []uint64{1}, forget), sp.ErrUnsupported)
	}
}
