//go:build slow

package keep_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keep"
)

func TestRepaired_ReachesTheRoom(t *testing.T) {
	for name, repair := range repairs {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				inbox := make(chan func(*den) error, 8)
				s.onRepair(func(_ string, reload func(*den) error) { inbox <- reload })
				d := s.playedDen()
				require.Empty(t, inbox, "its own saves are no repairs")
				repair(s)
				reload := <-inbox

				d.host = "a move that has crossed the repair"
				s.Send("a", d, &d.mu, func() { t.Error("a move was shown, but not stored") })
				time.Sleep(time.Second)
				_, err := s.Save(t.Context(), "a", d)
				require.ErrorIs(t, err, keep.ErrStale)
				d.mu.Lock()
				require.NoError(t, reload(d))
				require.Equal(t, "ann", d.host)
				d.host = "bob"
				require.NoError(t, reload(d))
				require.Equal(t, "bob", d.host, "a game that is up to date keeps its move")
				d.mu.Unlock()
				s.moves(d)
				assert.Empty(t, s.unsaved())

				require.NoError(t, s.Machines().Purge(t.Context(), "a"))
				assert.ErrorIs(t, (<-inbox)(d), savepoint.ErrDeleted)
			})
		})
	}
}

func TestRepaired_MissingOrIgnored(t *testing.T) {
	for _, callback := range []func(string, func(*den) error){nil, func(string, func(*den) error) {}} {
		withDens(t, nil, func(t *testing.T, s *dens) {
			s.onRepair(callback)
			d := s.playedDen()
			repairs["Recover"](s)
			s.send(d)
			s.send(d)
			synctest.Wait()
			assert.Equal(t, "ann", s.host())
			assert.Equal(t, "ann+", d.host)
			assert.Equal(t, 1, strings.Count(s.logged(), "no longer saved"))
			assert.Contains(t, s.unsaved(), "Kind.Repaired")
			must(s.Reload(t.Context(), "a", d))
			assert.Empty(t, s.unsaved())
		})
	}
}

func TestRepaired_CommandsNeedItForARoomInMemory(t *testing.T) {
	s := inMemory(t, keep.Kind[den]{Name: "den"})
	check := bridge.Of(s.Machines().DB()).Patched(s.Machines().Kind()).CheckRepair
	d := new(den)
	save(t, s, "a", d)
	require.ErrorContains(t, check("a"), "keep.Kind.Repaired")
	runtime.KeepAlive(d)
	require.Eventually(t, func() bool { return check("a") == nil }, time.Minute, time.Millisecond)
}

func TestSave_AnotherServersMove(t *testing.T) {
	eng := memory.New()
	server := func() *keep.Store[den] {
		return register(t, open(t, "dens", &savepoint.Options{Engine: eng.Share(), Shared: true}), keep.Kind[den]{Name: "den"})
	}
	a, b, onA := server(), server(), new(den)
	save(t, a, "g", onA)
	onB := load(t, b, "g")
	onA.host, onB.host = "ann", "bob"
	save(t, a, "g", onA)
	_, err := b.Save(t.Context(), "g", onB)
	require.ErrorIs(t, err, keep.ErrStale)
	require.Equal(t, "ann", load(t, b, "g").host)
}

func TestDelete_StoresThePendingMove(t *testing.T) {
	for _, successor := range []string{"", "cy"} {
		withDens(t, nil, func(t *testing.T, s *dens) {
			d, next := s.playedDen(), &den{host: successor}
			d.mu.Lock()
			d.phase = "over"
			s.Send("a", d, &d.mu, nil)
			require.NoError(t, s.Delete(t.Context(), "a", d))
			if successor != "" {
				save(t, s.Store, "a", next)
			}
			d.mu.Unlock()
			s.send(d)
			s.send(d)
			wins := 0
			for r, err := range s.Machines().Events(t.Context(), "a", savepoint.EventRange{}) {
				if must(r, err).To == "over" && r.From != "over" {
					wins++
				}
			}
			assert.Equal(t, 1, wins)
			assert.Equal(t, successor, s.host())
			assert.Empty(t, s.logged())
			s.moves(next)
		})
	}
}

func TestSend_ReportsPlayAfterDelete(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		require.NoError(t, s.Delete(t.Context(), "a", d))
		for n := range 20 {
			d.host = fmt.Sprint(n)
			s.send(d)
			if n == 8 {
				assert.Empty(t, s.logged(), "its players may be leaving")
			}
		}
		assert.Contains(t, s.logged(), "no longer saved")
		assert.Contains(t, s.unsaved(), `"a"`)
		runtime.KeepAlive(d)
	})
}

func TestSend_ReportsAChangeOfID(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		s.Send("a", d, nil, nil)
		s.Send("b", d, nil, nil)
		save(t, s.Store, "c", d)
		save(t, s.Store, "d", d)
		assert.Equal(t, 2, strings.Count(s.logged(), "ID has changed"))
	})
}

func TestTakeover_UndoStopsAtTheNewGame(t *testing.T) {
	for _, host := range []string{"bob", "ann+"} {
		withDens(t, nil, func(t *testing.T, s *dens) {
			s.finishedDen()
			next := &den{host: host, phase: "over"}
			s.send(next)
			s.moves(next)
			must(s.Revert(t.Context(), "a", next, savepoint.BeforeLast()))
			_, err := s.Revert(t.Context(), "a", next, savepoint.BeforeLast())
			assert.ErrorIs(t, err, savepoint.ErrNoPoint)
			assert.Equal(t, host, next.host)
		})
	}
}

func TestLoadOrCreate(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := must(s.LoadOrCreate(t.Context(), "a", func() *den {
			must(s.LoadOrCreate(t.Context(), "a", func() *den { return &den{host: "ann", phase: "over"} }))
			return &den{host: "too late"}
		})).Value
		require.Equal(t, "ann", d.host)
		require.NoError(t, s.Delete(t.Context(), "a", d))
		d = must(s.LoadOrCreate(t.Context(), "a", func() *den { return &den{host: "bob"} })).Value
		require.Equal(t, "bob", s.host())
		s.moves(d)
	})
}
