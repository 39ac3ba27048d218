//go:build slow

package keep_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

func TestOwner_LateSendNeverOverwritesTheSuccessor(t *testing.T) {
	for name, succeed := range map[string]func(s *dens, d *den){
		"Send": (*dens).send,
		"Save": func(s *dens, d *den) { save(s.t, s.Store, "a", d) },
		"Go":   func(s *dens, d *den) { s.Go(s.t.Context(), "a", d) },
		"another Store": func(s *dens, d *den) {
			save(s.t, register(s.t, s.Machines().DB(), s.kind), "a", d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				old := &den{phase: "over", host: "ann"}
				s.send(old)
				loaded := load(t, s.Store, "a")
				save(t, s.Store, "copy", old)
				succeed(s, &den{host: "bob"})
				s.send(old)
				s.send(loaded)
				_, err := s.Save(t.Context(), "a", old)
				assert.ErrorIs(t, err, savepoint.ErrConflict)
				require.NoError(t, s.Delete(t.Context(), "a", old))
				assert.Equal(t, "bob", s.host())
				assert.Empty(t, s.logged())
			})
		})
	}
}

func TestOwner_ReplacedGameInPlay(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		old, sent := &den{host: "ann"}, false
		s.send(old)
		must(s.Machines().Delete(t.Context(), "a"))
		s.send(&den{host: "bob"})
		old.host = "ann+"
		s.send(old)
		s.send(old)
		synctest.Wait()
		assert.Equal(t, 1, strings.Count(s.logged(), "a game is no longer saved"))

		s.Send("a", old, nil, func() { sent = true })
		_, err := s.Save(t.Context(), "a", old)
		assert.ErrorIs(t, err, savepoint.ErrConflict)
		assert.True(t, sent)
		assert.Equal(t, "bob", s.host())
	})
}

func TestOwner_FailedSaveTakesNothingOver(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := &den{host: "ann", phase: "over"}
		s.send(d)
		_, err := s.Save(t.Context(), "a", &den{host: "bob"}, savepoint.IfSeq(0))
		require.ErrorIs(t, err, savepoint.ErrConflict)

		s.full.Store(true)
		ack := s.Go(t.Context(), "a", &den{host: "cy"})
		synctest.Wait()
		s.full.Store(false)
		d.host = "ann again"
		s.send(d)
		require.Error(t, ack.Err())
		assert.Equal(t, "ann again", s.host())
	})
}

func TestOwner_DeletedGameStaysDeleted(t *testing.T) {
	for name, remove := range map[string]func(s *dens, d *den){
		"Delete":          func(s *dens, d *den) { require.NoError(s.t, s.Delete(s.t.Context(), "a", d)) },
		"Machines.Delete": func(s *dens, _ *den) { _, _ = s.Machines().Delete(s.t.Context(), "a") },
		"Purge":           func(s *dens, _ *den) { _ = s.Machines().Purge(s.t.Context(), "a") },
	} {
		for _, stored := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				withDens(t, nil, func(t *testing.T, s *dens) {
					d := &den{host: "ann"}
					if stored {
						s.send(d)
					}
					d.mu.Lock()
					s.Send("a", d, &d.mu, nil)
					remove(s, d)
					d.mu.Unlock()
					s.send(d)
					assert.Empty(t, s.host())

					_, err := s.Save(t.Context(), "a", d)
					if name == "Delete" || (name == "Purge" && stored) {
						assert.ErrorIs(t, err, savepoint.ErrDeleted)
					} else {
						assert.Equal(t, "ann", s.host())
						require.NoError(t, s.Delete(t.Context(), "a", d))
					}
					s.send(&den{host: "bob"})
					s.send(d)
					assert.Equal(t, "bob", s.host())
				})
			})
		}
	}
}

// In each of these cases the game owns its ID in the end, so a message means that it is stored.
func TestOwner_IsSaved(t *testing.T) {
	for name, prepare := range map[string]func(t *testing.T, s *dens, d *den){
		"reloaded before its first save": func(t *testing.T, s *dens, d *den) {
			save(t, s.Store, "a", &den{host: "bob"})
			s.Send("a", d, nil, nil)
			must(s.Reload(t.Context(), "a", d))
		},
		"first save canceled, and then failed": func(t *testing.T, s *dens, d *den) {
			s.full.Store(true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := s.Save(ctx, "a", d)
			require.ErrorIs(t, err, savepoint.ErrInDoubt)
			time.Sleep(time.Minute)
			s.full.Store(false)
		},
		"saved behind a rival, and both failed": func(t *testing.T, s *dens, d *den) {
			d.phase = "over"
			s.send(d)
			s.full.Store(true)
			rival := s.Go(t.Context(), "a", &den{host: "bob"})
			require.Error(t, s.Go(t.Context(), "a", d).Err())
			require.Error(t, rival.Err())
			s.full.Store(false)
		},
		"revived at the second attempt": func(t *testing.T, s *dens, d *den) {
			s.send(d)
			must(s.Machines().Delete(t.Context(), "a"))
			s.full.Store(true)
			require.Error(t, s.Go(t.Context(), "a", d).Err())
			s.full.Store(false)
			s.Send("a", d, nil, nil)
			save(t, s.Store, "a", d)
		},
		"saved through another Store": func(t *testing.T, s *dens, d *den) {
			s.send(d)
			save(t, register(t, s.Machines().DB(), s.kind), "a", d)
		},
		"Delete failed": func(t *testing.T, s *dens, d *den) {
			s.send(d)
			s.full.Store(true)
			require.Error(t, s.Delete(t.Context(), "a", d))
			s.full.Store(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				d := &den{host: "ann"}
				prepare(t, s, d)
				s.moves(d)
			})
		})
	}
}

// In each of these cases, bob's game has followed the one that is returned.
func TestOwner_IsNotOverwritten(t *testing.T) {
	for name, prepare := range map[string]func(t *testing.T, s *dens, old, next *den) *den{
		"deleted before its first save": func(t *testing.T, s *dens, old, next *den) *den {
			s.Send("a", old, nil, nil)
			_, _ = s.Machines().Delete(t.Context(), "a")
			s.send(next)
			return old
		},
		"purged, and a fork": func(t *testing.T, s *dens, old, next *den) *den {
			s.send(old)
			save(t, s.Store, "b", next)
			require.NoError(t, s.Machines().Purge(t.Context(), "a"))
			must(s.Machines().Fork(t.Context(), "b", savepoint.Latest(), "a"))
			return old
		},
		"a canceled save that is stored": func(t *testing.T, s *dens, old, next *den) *den {
			s.send(old)
			s.slow.Store(true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_, err := s.Save(ctx, "a", next)
			require.ErrorIs(t, err, savepoint.ErrInDoubt)
			return old
		},
		"an illegal save behind the first": func(t *testing.T, s *dens, old, next *den) *den {
			s.send(old)
			s.slow.Store(true)
			s.Go(t.Context(), "a", next)
			next.phase = "unknown"
			_, err := s.Save(t.Context(), "a", next)
			require.ErrorIs(t, err, savepoint.ErrIllegal)
			return old
		},
		"loaded during the takeover": func(t *testing.T, s *dens, old, next *den) *den {
			s.slow.Store(true)
			s.Go(t.Context(), "a", old)
			loaded := make(chan *den)
			go func() { loaded <- load(t, s.Store, "a") }()
			synctest.Wait()
			s.Go(t.Context(), "a", next)
			s.send(<-loaded)
			return old
		},
		"saved under several IDs": func(t *testing.T, s *dens, old, next *den) *den {
			for _, id := range []string{"x", "a", "y", "z"} {
				save(t, s.Store, id, old)
			}
			s.send(next)
			return old
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, map[string][]string{"over": {}}, func(t *testing.T, s *dens) {
				old := prepare(t, s, &den{phase: "over", host: "ann"}, &den{phase: "over", host: "bob"})
				s.send(old)
				s.Send("a", old, nil, nil)
				_, err := s.Save(t.Context(), "a", old)
				assert.ErrorIs(t, err, savepoint.ErrConflict)
				assert.Equal(t, "bob", s.host())
			})
		})
	}
}

// After any series of calls that overlap, fail or are canceled, Send stores the game that the
// database has, and none of the others that have had the ID.
func TestOwner_RandomCalls(t *testing.T) {
	for seed := range long.Pick[uint64](25, 100) {
		withDens(t, nil, func(t *testing.T, s *dens) {
			rng, calls := rand.New(rand.NewPCG(seed, 0)), fmt.Sprint("seed ", seed)
			games, sent := []*den{{host: "0"}, {host: "1"}, {host: "2"}}, map[*den]bool{}
			for _, d := range games { // Only then can they replace each other.
				d.phase = "over"
			}
			s.slow.Store(true)
			for range 12 {
				d, op := games[rng.IntN(3)], rng.IntN(10)
				ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Millisecond, time.Hour}[rng.IntN(2)])
				calls += fmt.Sprintf(", %d by %.1s", op, d.host)
				switch op {
				case 0, 1:
					s.Send("a", d, &d.mu, nil)
					sent[d] = true
				case 2, 3:
					d.mu.Lock()
					d.host += "+"
					d.mu.Unlock()
					s.Go(ctx, "a", d)
				case 4, 5:
					_, _ = s.Save(ctx, "a", d)
				case 6:
					_ = s.Delete(ctx, "a", d)
				case 7:
					s.full.Store(!s.full.Load())
				case 8:
					time.Sleep(time.Second)
				case 9:
					_, _ = s.Save(ctx, "a", d, savepoint.IfSeq(0), savepoint.Key(d.host))
				}
				cancel()
				synctest.Wait()
			}
			s.full.Store(false)
			time.Sleep(time.Minute)
			s.slow.Store(false)
			want := s.host()
			for _, d := range games {
				d.host += "!"
				if want != "" && want[0] == d.host[0] {
					want = d.host
				} else if !sent[d] {
					continue
				}
				s.send(d)
				require.Equal(t, want, s.host(), calls)
			}
		})
	}
}

func TestDelete_StaysDeleted(t *testing.T) {
	for name, remove := range map[string]func(t *testing.T, s *dens, d *den){
		"a Save before it returns": func(t *testing.T, s *dens, d *den) {
			s.slow.Store(true)
			go func() { assert.NoError(t, s.Delete(t.Context(), "a", d)) }()
			synctest.Wait()
		},
		"canceled": func(t *testing.T, s *dens, d *den) {
			s.slow.Store(true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			require.ErrorIs(t, s.Delete(ctx, "a", d), savepoint.ErrInDoubt)
		},
		"through a copy": func(t *testing.T, s *dens, _ *den) {
			require.NoError(t, s.Delete(t.Context(), "a", load(t, s.Store, "a")))
		},
		"after its backup": func(t *testing.T, s *dens, d *den) {
			save(t, s.Store, "backup", d)
			require.NoError(t, s.Delete(t.Context(), "backup", d))
			require.NoError(t, s.Delete(t.Context(), "a", d))
		},
		"again, after a rival failed": func(t *testing.T, s *dens, d *den) {
			d.phase = "over"
			s.send(d)
			s.full.Store(true)
			s.Go(t.Context(), "a", &den{host: "bob"})
			require.Error(t, s.Delete(t.Context(), "a", d))
			s.full.Store(false)
			require.NoError(t, s.Delete(t.Context(), "a", d))
		},
		"with a successor that was not saved yet": func(t *testing.T, s *dens, d *den) {
			next := &den{host: "bob"}
			s.Send("a", next, nil, nil)
			require.NoError(t, s.Delete(t.Context(), "a", d))
			require.NoError(t, s.Delete(t.Context(), "a", next))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				d := &den{host: "ann"}
				s.send(d)
				remove(t, s, d)
				_, err := s.Save(t.Context(), "a", d)
				assert.ErrorIs(t, err, savepoint.ErrDeleted)
				assert.Empty(t, s.host())
				s.moves(&den{host: "cy"})
			})
		})
	}
}

// A message is sent without a save only when it is certain that its game is gone.
func TestSave_RefusedSendsNothingTooEarly(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d, sent := &den{host: "ann"}, false
		save(t, s.Store, "backup", d)
		require.NoError(t, s.Delete(t.Context(), "backup", d))
		s.send(d)
		synctest.Wait()
		s.Send("a", d, nil, func() { sent = true })
		_, err := s.Save(t.Context(), "backup", d)
		assert.ErrorIs(t, err, savepoint.ErrDeleted)

		s.full.Store(true)
		go func() { assert.Error(t, s.Delete(t.Context(), "a", d)) }()
		synctest.Wait()
		_, err = s.Save(t.Context(), "a", d)
		assert.Error(t, err)
		assert.False(t, sent)
		s.full.Store(false)
		save(t, s.Store, "a", d)
		assert.True(t, sent)
	})
}

func TestLegal_NewGameTakesTheIDOfAFinishedOne(t *testing.T) {
	withDens(t, map[string][]string{"lobby": {"over"}}, func(t *testing.T, s *dens) {
		old, next := &den{phase: "over", host: "ann"}, &den{phase: "lobby", host: "bob"}
		s.send(old)
		_, err := s.Save(t.Context(), "a", next)
		require.ErrorIs(t, err, savepoint.ErrIllegal)
		assert.ErrorContains(t, err, "first delete")

		s.full.Store(true)
		s.Send("a", next, &next.mu, nil)
		synctest.Wait()
		s.full.Store(false)
		time.Sleep(time.Minute)
		require.Equal(t, "bob", s.host())
		s.send(old)
		s.moves(next)
		assert.Equal(t, "ann", must(s.At(t.Context(), "a", savepoint.AtSeq(1))).Value.host)
	})
}

func TestLegal_CarryOnAfterAFailure(t *testing.T) {
	legal := map[string][]string{"lobby": {"dealing"}, "dealing": {"bidding"}, "bidding": {"playing"}, "playing": {"over"}}
	for name, write := range map[string]func(s *dens, d *den) error{
		"Save": func(s *dens, d *den) error { _, err := s.Save(s.t.Context(), "a", d); return err },
		"Go":   func(s *dens, d *den) error { return s.Go(s.t.Context(), "a", d).Err() },
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, legal, func(t *testing.T, s *dens) {
				d := &den{}
				move := func(phase string) error {
					d.phase = phase
					return write(s, d)
				}
				require.NoError(t, move("lobby"))
				for range 2 {
					require.ErrorIs(t, move("bidding"), savepoint.ErrIllegal)
				}
				s.full.Store(true)
				require.ErrorIs(t, move("dealing"), engine.ErrNothingStored)
				require.ErrorIs(t, move("bidding"), engine.ErrNothingStored)
				s.full.Store(false)
				require.ErrorIs(t, move("over"), savepoint.ErrIllegal)
				require.NoError(t, move("playing"))
				require.NoError(t, move("over"))
			})
		})
	}
}

type chair struct {
	user   int
	hand   []int
	out    chan string
	online bool `keep:"-"`
	mu     sync.Mutex
}

type duel struct {
	chairs       [2]chair
	black, white struct{ chair chair }
	inner        struct {
		inbox chan string
		turn  int
	}
}

func TestRevert_NeverGivesAPlayerAnothersConnection(t *testing.T) {
	s, d := inMemory(t, keep.Kind[duel]{}), new(duel)
	chairs := []*chair{&d.chairs[0], &d.chairs[1], &d.black.chair, &d.white.chair}
	conns := map[int]chan string{}
	seat := func(i, user int) {
		if conns[user] == nil {
			conns[user] = make(chan string)
		}
		chairs[i].user, chairs[i].out, chairs[i].online = user, conns[user], true
	}
	connected := func() (users []int) {
		for _, c := range chairs {
			assert.Equal(t, c.out != nil, c.online)
			if c.out != nil {
				require.Equal(t, conns[c.user], c.out)
				users = append(users, c.user)
			}
		}
		return users
	}
	for i := range chairs {
		seat(i, i+1)
	}
	save(t, s, "g", d)
	d.inner.inbox = make(chan string)

	for _, c := range chairs {
		c.hand = append(c.hand, 7)
	}
	d.inner.turn++
	save(t, s, "g", d)
	must(s.Revert(t.Context(), "g", d, savepoint.BeforeLast()))
	assert.Equal(t, []int{1, 2, 3, 4}, connected(), "an undone move disconnects nobody")
	assert.NotNil(t, d.inner.inbox)

	seat(0, 2)
	seat(1, 1)
	save(t, s, "g", d)
	must(s.Revert(t.Context(), "g", d, savepoint.BeforeLast()))
	assert.Equal(t, []int{3, 4}, connected(), "two have changed places")

	seat(3, 9)
	chairs[3].mu.Lock()
	must(s.Reload(t.Context(), "g", d))
	assert.Equal(t, []int{3}, connected(), "a newcomer has taken a chair")
	assert.False(t, chairs[3].mu.TryLock())
}
