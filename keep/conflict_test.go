package keep_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/keep"
)

func TestConflict_NotWithOwnCanceledWrite(t *testing.T) {
	for name, write := range map[string]func(context.Context, *dens, *den) (savepoint.Head, error){
		"Save": func(ctx context.Context, s *dens, d *den) (savepoint.Head, error) { return s.Save(ctx, "a", d) },
		"Revert": func(ctx context.Context, s *dens, d *den) (savepoint.Head, error) {
			return s.Revert(ctx, "a", d, savepoint.BeforeLast())
		},
	} {
		for result, fails := range map[string]bool{"is stored": false, "fails": true} {
			t.Run(fmt.Sprint(name, " ", result), func(t *testing.T) {
				withDens(t, nil, func(t *testing.T, s *dens) {
					d := s.playedDen()
					s.slow.Store(true)
					s.full.Store(fails)
					ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
					defer cancel()
					d.host = "bob"
					_, err := write(ctx, s, d)
					require.ErrorIs(t, err, context.DeadlineExceeded)
					s.full.Store(false)
					s.moves(d)
				})
			})
		}
	}
}

// Down drops a field, so the stored game differs from what the struct has saved.
func TestConflict_NotWithARollback(t *testing.T) {
	v1, v2 := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
	kind := keep.Kind[den]{Name: "den", Version: v2, Migrations: []keep.Migration{{
		From: v1, To: v2,
		Up:   func(d *den) (*den, error) { return d, nil },
		Down: func(d *den) (*den, error) { return &den{host: d.host}, nil },
	}}}
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly} {
		for name, c := range map[string]struct{ compacts, evicts bool }{
			"cached":                {},
			"cached and compacted":  {compacts: true},
			"evicted":               {evicts: true},
			"evicted and compacted": {compacts: true, evicts: true},
		} {
			t.Run(fmt.Sprint(strategy, " ", name), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, d := t.Context(), &den{phase: "new"}
					s := register(t, open(t, savepoint.Memory, &savepoint.Options{Strategy: strategy, Cache: savepoint.CacheOptions{Off: c.evicts}}), kind)
					move := func() error {
						if c.compacts && strategy != savepoint.SnapshotOnly { // It has no log.
							must(s.Machines().Compact(ctx, "a", savepoint.Latest()))
						}
						d.host += "+"
						_, err := s.Save(ctx, "a", d)
						time.Sleep(time.Second)
						return err
					}
					save(t, s, "a", d)
					for _, to := range []savepoint.Version{v1, {}, v1} {
						require.Empty(t, must(s.Machines().Migrate(ctx, savepoint.MigrateOptions{To: to})).Failed)
						require.NoError(t, move())
						require.NoError(t, move())
					}
					other := load(t, s, "a")
					other.host = "bob"
					save(t, s, "a", other)
					require.ErrorIs(t, move(), keep.ErrStale)
				})
			})
		}
	}
}

func TestRepaired_IsCalledAgainIfTheRoomStaysStale(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		var reachable atomic.Bool
		d := s.playedDen()
		s.onRepair(func(_ string, reload func(*den) error) {
			if reachable.Load() {
				d.mu.Lock()
				defer d.mu.Unlock()
				_ = reload(d)
			}
		})
		move := func() error {
			time.Sleep(time.Minute)
			d.mu.Lock()
			defer d.mu.Unlock()
			d.host += "!"
			_, err := s.Save(t.Context(), "a", d)
			return err
		}
		repairs["Recover"](s)
		require.ErrorIs(t, move(), keep.ErrStale)
		synctest.Wait()
		reachable.Store(true)
		require.ErrorIs(t, move(), keep.ErrStale)
		require.NoError(t, move())
		require.Equal(t, "ann!", s.host())
	})
}

func TestRepaired_IsCalledForEachChangeByACopy(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		inbox := make(chan func(*den) error, 8)
		s.onRepair(func(_ string, reload func(*den) error) { inbox <- reload })
		d := s.playedDen()
		other := load(t, s.Store, "a")
		for _, hosts := range [][]string{{"bob", d.host}, {"cy"}} {
			for _, other.host = range hosts {
				save(t, s.Store, "a", other)
			}
			synctest.Wait()
			for len(inbox) > 0 {
				require.NoError(t, (<-inbox)(d))
			}
			require.Equal(t, other.host, d.host)
		}
	})
}

// The predecessor's last move is stored late, between two records of the room.
func TestRepaired_ReachesTheSuccessorOfADeletedGame(t *testing.T) {
	withDens(t, map[string][]string{"play": {"over"}, "over": {}}, func(t *testing.T, s *dens) {
		old, next := &den{phase: "play"}, &den{phase: "play", host: "bob"}
		s.send(old)
		old.mu.Lock()
		old.phase = "over"
		s.Send("a", old, &old.mu, nil)
		require.NoError(t, s.Delete(t.Context(), "a", old))
		save(t, s.Store, "a", next)
		old.mu.Unlock()
		s.send(old)
		repairs["another copy"](s)
		_, err := s.Save(t.Context(), "a", next)
		require.ErrorIs(t, err, keep.ErrStale)
	})
}

func TestConflict_WithAnotherServer(t *testing.T) {
	eng := memory.New()
	server := func() *keep.Store[den] {
		return register(t, open(t, "dens", &savepoint.Options{Engine: eng.Share(), Shared: true}), keep.Kind[den]{Name: "den"})
	}
	a, b, onA := server(), server(), new(den)
	save(t, a, "g", onA)
	onB := load(t, b, "g")
	onB.host = "bob"
	save(t, b, "g", onB)
	require.ErrorIs(t, a.Delete(t.Context(), "g", onA), keep.ErrStale)
	must(a.Reload(t.Context(), "g", onA))
	onB.host = "cy"
	save(t, b, "g", onB)
	_, err := a.Revert(t.Context(), "g", onA, savepoint.BeforeLast())
	require.ErrorIs(t, err, keep.ErrStale)
	must(a.Reload(t.Context(), "g", onA))
	onB.host = "di"
	save(t, b, "g", onB)
	require.ErrorIs(t, a.Go(t.Context(), "g", onA).Err(), savepoint.ErrConflict)
}

func TestConflict_NotWithARepeatedKey(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		for _, d.host = range []string{"bob", "cy"} {
			save(t, s.Store, "a", d, savepoint.Key("move"))
		}
		s.moves(d)
	})
}

func TestSend_ReportsAMoveAfterACopyWasDeleted(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		d.mu.Lock()
		d.host = "winner"
		s.Send("a", d, &d.mu, nil)
		require.NoError(t, s.Delete(t.Context(), "a", load(t, s.Store, "a")))
		d.mu.Unlock()
		s.send(d)
		require.Contains(t, s.logged(), "no longer saved")
	})
}
