package room_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/room"
)

func TestMatch_PlaysAndPays(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 3)
		ann, all := s.watch("m", "ann", 0), s.watch("m", "", 0)
		require.NoError(s, s.Send("m", "bob", "a"))
		require.NoError(s, s.Send("m", "ann", "b"))
		s.play(1)
		require.NoError(s, s.Send("m", "bob", "c"))
		s.play(10)

		assert.Equal(s, &screen{frames: []string{"1 ann false", "2 ann false", "3 ann true"}, ended: true}, ann)
		assert.Equal(s, []string{"1  false", "2  false", "3  true"}, all.frames)
		assert.Equal(s, race{3, 3, []string{"bob:a", "ann:b", "bob:c"}, true}, s.stored("m"))
		assert.Equal(s, 1, s.gold("ann"))

		assert.Equal(s, &screen{frames: []string{"3 late true"}, ended: true}, s.watch("m", "late", 0))
		assert.ErrorIs(s, s.Send("m", "ann", "d"), savepoint.ErrNotFound)
		assert.ErrorIs(s, s.watch("other", "", 0).err, savepoint.ErrNotFound)
	})
}

func TestMatch_ResumesInEachPhase(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("late", 20)
		s.play(6)
		s.start("early", 20)
		s.play(2)
		c := s.watch("late", "", 0)
		s.stop()
		s.play(0)
		assert.ErrorIs(s, c.err, savepoint.ErrClosed, "no time has passed")
		assert.ErrorIs(s, s.Send("late", "ann", "a"), savepoint.ErrClosed)
		assert.ErrorIs(s, s.Start(s.Context(), "new", begun{1}), savepoint.ErrClosed)
		assert.ErrorIs(s, s.watch("late", "", 0).err, savepoint.ErrClosed)
		s.play(10)
		s.close()

		s.open()
		s.play(1)
		assert.Equal(s, []int{9, 3}, []int{s.stored("late").Tick, s.stored("early").Tick})
		s.play(20)
		assert.Equal(s, 2, s.gold("ann"))
	})
}

func TestMatch_EndsWithTheDatabase(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 20)
		c := s.watch("m", "", 0)
		require.NoError(s, s.db.Close())
		s.play(1)
		assert.ErrorIs(s, c.err, savepoint.ErrClosed)
	})
}

// Every input that Send has accepted is stored, however the server stops.
func TestSend_SurvivesAStop(t *testing.T) {
	for name, stop := range map[string]func(*server){
		"context, then Close": func(s *server) { s.stop(); s.db.Close() },
		"Close":               func(s *server) { s.db.Close() },
		"context":             func(s *server) { s.stop(); s.play(3); s.crash() },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *server) {
				for _, id := range []string{"waiting", "racing", "idle"} {
					s.start(id, 20)
				}
				s.play(2)
				require.NoError(s, s.Send("waiting", "ann", "a"))
				require.NoError(s, s.Send("waiting", "bob", "cheat"))
				var sent []string
				var sender sync.WaitGroup
				sender.Go(func() {
					for i := 0; s.Send("racing", strconv.Itoa(i), "a") == nil; i++ {
						sent = append(sent, strconv.Itoa(i)+":a")
					}
				})
				stop(s)
				sender.Wait()
				s.close()

				s.open()
				assert.Equal(s, race{Tick: 3, Length: 20, Inputs: []string{"ann:a"}}, s.stored("waiting"))
				assert.Equal(s, sent, s.stored("racing").Inputs)
				assert.Equal(s, 2, s.stored("idle").Tick, "it needs no last tick")
			})
		})
	}
}

func TestSend_AHangingTickDoesNotBlockTheOthersAtAStop(t *testing.T) {
	hang := func(s *server, g *room.Game[race, string]) {
		g.Tick = func(_ *race, inputs []room.Input[string]) savepoint.Event[race] {
			if len(inputs) > 0 && inputs[0].Value == "hang" {
				time.Sleep(10 * time.Second)
			}
			return stepped{inputs}
		}
	}
	scenario(t, func(s *server) {
		for _, id := range []string{"hang", "m"} {
			s.start(id, 20)
			require.NoError(s, s.Send(id, "ann", id))
		}
		s.close()
		time.Sleep(time.Minute)
		assert.Equal(s, 1, s.log.count("is still running"))
		s.open()
		assert.Equal(s, []string{"ann:m"}, s.stored("m").Inputs)
	}, hang)
}

// The next tick of a room that is behind is always due, and must not prolong the stop.
func TestMatch_PlaysNoOverdueTickAfterAStop(t *testing.T) {
	slow := func(s *server, g *room.Game[race, string]) {
		g.Tick = func(_ *race, inputs []room.Input[string]) savepoint.Event[race] {
			time.Sleep(4 * period)
			return stepped{inputs}
		}
	}
	scenario(t, func(s *server) {
		for i := range 40 {
			s.start(strconv.Itoa(i), 100)
		}
		s.play(3)
		stopped := time.Now()
		s.close()
		assert.LessOrEqual(s, time.Since(stopped), 4*period)
		s.open()
		for i := range 40 {
			require.Equal(s, 1, s.stored(strconv.Itoa(i)).Tick)
		}
	}, slow)
}

func TestSend_SurvivesAStopDuringAStall(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 1e6)
		resume := s.stall()
		defer resume()
		time.Sleep(10 * time.Minute)
		require.NoError(s, s.Send("m", "ann", "a"))
		time.AfterFunc(2*time.Second, resume)
		s.close()
		s.open()
		assert.Equal(s, []string{"ann:a"}, s.stored("m").Inputs)
	})
}

func TestMatch_DoesNotKeepCloseFromGivingUp(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 1e6)
		resume := s.stall()
		defer resume()
		time.Sleep(10 * time.Minute)
		require.NoError(s, s.Send("m", "ann", "a"))
		stopped := time.Now()
		assert.ErrorIs(s, s.db.Close(), context.DeadlineExceeded)
		assert.LessOrEqual(s, time.Since(stopped), 31*time.Second)
		resume()
		time.Sleep(time.Minute)
	})
}

func TestSend_SurvivesAPanicInAnotherFunctionOfBeforeClose(t *testing.T) {
	scenario(t, func(s *server) {
		s.db.BeforeClose(func() { panic("a bug") })
		s.start("m", 20)
		require.NoError(s, s.Send("m", "ann", "a"))
		require.NoError(s, s.db.Close())
		assert.Equal(s, 1, s.log.count("a bug"))
		s.open()
		assert.Equal(s, []string{"ann:a"}, s.stored("m").Inputs)
	})
}

func TestMatch_NeverRunsTwice(t *testing.T) {
	scenario(t, func(s *server) {
		errs := make([]error, 8)
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() { errs[i] = s.Start(s.Context(), "m", begun{100}) })
		}
		wg.Wait()
		errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
		require.Len(s, errs, 7)
		assert.ErrorIs(s, errs[0], savepoint.ErrConflict)
		require.NoError(s, s.Start(s.Context(), "m", nil))
		_, err := room.Run(s.Context(), s.races, raceGame(s.accounts))
		assert.ErrorIs(s, err, savepoint.ErrBusy)
		s.play(10)
		assert.Equal(s, 10, s.stored("m").Tick)

		s.stop()
		_, err = room.Run(s.Context(), s.races, raceGame(s.accounts))
		require.NoError(s, err)
		s.play(10)
		assert.Equal(s, 20, s.stored("m").Tick)
	})
}

func TestMatch_CreatedByAnotherWrite(t *testing.T) {
	scenario(t, func(s *server) {
		assert.ErrorIs(s, s.Start(s.Context(), "started", nil), savepoint.ErrNotFound)
		for _, id := range []string{"started", "watched"} {
			_, err := s.races.Append(s.Context(), id, begun{2})
			require.NoError(s, err)
		}
		require.NoError(s, s.Start(s.Context(), "started", nil))
		s.watch("watched", "", 0)
		s.play(5)
		assert.Equal(s, 2, s.gold("ann"))
		require.NoError(s, s.Start(s.Context(), "started", nil))
		s.play(5)
		assert.Equal(s, 2, s.gold("ann"))
	})
}

func TestMatch_EndedByAnotherWrite(t *testing.T) {
	for name, end := range map[string]func(*server) error{
		"event":  func(s *server) error { _, err := s.races.Append(s.Context(), "m", closed{}); return err },
		"delete": func(s *server) error { _, err := s.races.Delete(s.Context(), "m"); return err },
		"purge":  func(s *server) error { return s.races.Purge(s.Context(), "m") },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *server) {
				s.start("m", 10)
				c := s.watch("m", "", 0)
				s.play(2)
				require.NoError(s, end(s))
				s.play(20)
				assert.True(s, c.ended)
				if _, err := s.races.Load(s.Context(), "m"); name != "event" {
					assert.ErrorIs(s, err, savepoint.ErrNotFound)
					assert.ErrorIs(s, c.err, savepoint.ErrNotFound)
				}
				assert.Zero(s, s.gold("ann"))
				assert.Zero(s, s.log.count("room:"))
			})
		})
	}
}

func TestFrames_SlowConnectionDelaysNobody(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 30)
		slow, fast, broken := s.watch("m", "", 10*period+time.Millisecond), s.watch("m", "", 0), s.watch("m", "broken", 0)
		s.play(50)
		assert.Len(s, fast.ticks(), 30)
		assert.Equal(s, []int{1, 11, 21}, slow.ticks()[:3])
		assert.Equal(s, "30  true", slow.frames[len(slow.frames)-1])
		assert.Equal(s, &screen{err: errFrame, ended: true}, broken)
		s.play(20)
	})
}

func TestFrames_BuiltOnceForEachViewer(t *testing.T) {
	built := 0
	scenario(t, func(s *server) {
		s.start("m", 30)
		s.play(2)
		assert.Zero(s, built)
		ctx, cancel := context.WithCancel(s.Context())
		for i := range 10 {
			go func() {
				for range s.Frames(ctx, "m", fmt.Sprint(i%2)) {
				}
			}()
		}
		s.play(0)
		s.play(3)
		cancel()
		s.play(0)
		s.play(3)
		assert.Equal(s, 2*3, built)
	}, func(_ *server, g *room.Game[race, string]) {
		g.Frame = func(*race, string) ([]byte, error) { built++; return nil, nil }
	})
}

func TestSend_FloodIsBounded(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 10)
		for range 2 {
			for range 16 {
				require.NoError(s, s.Send("m", "bob", "x"))
			}
			assert.ErrorIs(s, s.Send("m", "bob", "x"), savepoint.ErrBusy)
			assert.NoError(s, s.Send("m", "ann", "x"))
			s.play(1)
		}
		assert.Len(s, s.stored("m").Inputs, 2*17)

		for player := range 4096 {
			require.NoError(s, s.Send("m", fmt.Sprint(player), "x"))
		}
		assert.ErrorIs(s, s.Send("m", "ann", "x"), savepoint.ErrBusy)
	})
}

func TestTick_RefusedInputsHarmNobodyElse(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 10)
		c := s.watch("m", "", 0)
		resume := s.stall()
		defer resume()
		for _, tick := range [][]string{{"a", "cheat", "c"}, {"cheat", "cheat", "d"}, {"e"}} {
			for seat, input := range tick {
				require.NoError(s, s.Send("m", fmt.Sprint(seat), input))
			}
			s.play(1)
		}
		assert.Equal(s, []int{1, 2, 3}, c.ticks())
		resume()
		assert.Equal(s, []string{"0:a", "2:c", "0:e"}, s.stored("m").Inputs)
		assert.Equal(s, 1, s.log.count("refused a tick"))
	})
}

func TestTick_LateOnesAreDropped(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("m", 100)
		s.play(20)
		assert.Equal(s, 20-4+1, s.stored("m").Tick, "of four late ticks, one is played")
	}, func(_ *server, g *room.Game[race, string]) {
		g.Tick = func(r *race, _ []room.Input[string]) savepoint.Event[race] {
			if r.Tick == 2 {
				time.Sleep(4*period + time.Millisecond)
			}
			return stepped{}
		}
	})
}

func TestStall_PlaysOnAndHoldsTheResult(t *testing.T) {
	scenario(t, func(s *server) {
		s.start("long", 400)
		s.start("short", 10)
		long, short := s.watch("long", "", 0), s.watch("short", "", 0)
		resume := s.stall()
		defer resume()
		s.play(300)
		assert.Len(s, long.ticks(), 300)
		assert.Len(s, short.ticks(), 9, "the last tick shows the result")
		joined := s.watch("long", "", 0)
		s.play(1)
		assert.Equal(s, []int{301}, joined.ticks())

		ctx, cancel := context.WithTimeout(s.Context(), period)
		defer cancel()
		assert.ErrorIs(s, s.Start(ctx, "new", begun{2}), savepoint.ErrInDoubt)

		resume()
		s.play(100)
		assert.Equal(s, "10  true", short.frames[9])
		assert.Equal(s, 3, s.gold("ann"))
	})
}

func TestFailedWrite_ContinuesFromTheStoredState(t *testing.T) {
	for _, length := range []int{11, 12, 100} { // The first two end while the disk is full.
		scenario(t, func(s *server) {
			s.start("m", length)
			c := s.watch("m", "", 0)
			s.play(10)
			require.Equal(s, 10, s.stored("m").Tick)
			heal := s.disk.Inject(faulty.RejectAllSteps(savepoint.ErrDiskFull))
			s.play(100)
			assert.False(s, c.ended)
			assert.Less(s, slices.Max(c.ticks()), 15)
			heal()
			s.play(200)

			assert.Equal(s, race{Tick: length, Length: length, Closed: true}, s.stored("m"))
			assert.Equal(s, fmt.Sprint(length, "  true"), c.frames[len(c.frames)-1])
			assert.Equal(s, 1, s.gold("ann"))
			assert.Equal(s, 1, s.log.count("a match has failed"))
		})
	}
}

func TestBug_StopsOneMatch(t *testing.T) {
	type game = room.Game[race, string]
	marked := func(r *race) bool { return r.Length == 5 }
	for name, c := range map[string]struct {
		input, logged string
		change        func(*server, *game)
	}{
		"Apply":       {input: "panic", logged: "stepped.Apply"},
		"final phase": {input: "close", logged: "a tick leaves the match"},
		"Tick": {logged: "rooms_test.go", change: func(_ *server, g *game) {
			g.Tick = func(r *race, _ []room.Input[string]) savepoint.Event[race] {
				if marked(r) {
					panic("a bug")
				}
				return stepped{}
			}
		}},
		"empty tick": {logged: "not allowed", change: func(_ *server, g *game) {
			g.Tick = func(r *race, _ []room.Input[string]) savepoint.Event[race] {
				if marked(r) {
					return stepped{[]room.Input[string]{{Value: "cheat"}}}
				}
				return stepped{}
			}
		}},
		"Frame": {logged: "rooms_test.go", change: func(_ *server, g *game) {
			g.Frame = func(*race, string) ([]byte, error) { panic("a bug") }
		}},
		"Pay": {logged: "it would be paid again", change: func(_ *server, g *game) {
			pay := g.Pay
			g.Pay = func(r *race, p *room.Payout) savepoint.Event[race] {
				if settled := pay(r, p); !marked(r) {
					return settled
				}
				return stepped{}
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var changes []func(*server, *game)
			if c.change != nil {
				changes = append(changes, c.change)
			}
			scenario(t, func(s *server) {
				s.start("bad", 5)
				s.start("good", 10)
				bad := s.watch("bad", "", 0)
				require.NoError(s, s.Send("bad", "ann", c.input))
				s.play(100)
				assert.Equal(s, room.ErrStopped, bad.err)
				assert.Equal(s, room.ErrStopped, s.watch("bad", "", 0).err)
				assert.Equal(s, room.ErrStopped, s.Send("bad", "ann", "a"))
				assert.Equal(s, 1, s.gold("ann"))
				assert.Equal(s, 1, s.log.count("a match has stopped"))
				assert.Positive(s, s.log.count(c.logged))

				s.close()
				s.open()
				s.play(10)
				assert.Equal(s, 2, s.gold("ann"), "the corrected release finishes it")
			}, changes...)
		})
	}
}

func TestPay_OnceWhereverItCrashes(t *testing.T) {
	for _, stored := range []bool{false, true} {
		for commits := range 6 {
			scenario(t, func(s *server) {
				s.start("m", 6)
				c := s.watch("m", "", 0)
				left := commits
				heal := s.disk.Inject(faulty.Fault{Commit: func(c faulty.Commit) error {
					if left--; left >= 0 {
						return c.Run()
					}
					if stored && left == -1 {
						c.Run()
					}
					return faulty.ErrDisk
				}})
				s.play(10)
				announced := slices.Contains(c.frames, "6  true")
				s.crash()
				heal()

				s.open(func(s *server, _ *room.Game[race, string]) {
					assert.True(s, !announced || s.gold("ann") == 1, "an announced prize is stored")
				})
				s.play(10)
				assert.Equal(s, []int{1, 1}, []int{s.gold("ann"), s.gold("bob")})
			})
		}
	}
}

func TestPay_BringsNobodyBack(t *testing.T) {
	var given []bool
	scenario(t, func(s *server) {
		_, err := s.accounts.Append(s.Context(), "cem", SignedUp{})
		require.NoError(s, err)
		s.start("m", 5)
		require.NoError(s, s.accounts.Purge(s.Context(), "ann"))
		_, err = s.accounts.Delete(s.Context(), "bob")
		require.NoError(s, err)
		s.play(10)

		assert.Equal(s, []bool{false, false, true, true}, given)
		var heads []string
		for head, err := range s.accounts.List(s.Context(), savepoint.ListOptions{Deleted: true}) {
			require.NoError(s, err)
			heads = append(heads, fmt.Sprint(head.ID, " ", head.Seq))
		}
		assert.Equal(s, []string{"bob 2", "cem 3", "pot 1"}, heads)
	}, func(s *server, g *room.Game[race, string]) {
		g.Pay = func(_ *race, p *room.Payout) savepoint.Event[race] {
			for _, id := range []string{"ann", "bob", "cem", "cem"} {
				given = append(given, p.Give(s.accounts, id, Rewarded{1}))
			}
			p.Add(s.accounts, "pot", Rewarded{1})
			return closed{}
		}
	})
}

func TestPay_ManyAtOnce(t *testing.T) {
	scenario(t, func(s *server) {
		for i := range 200 {
			s.start(fmt.Sprint(i), 2)
		}
		s.play(5)
		assert.Equal(s, 200, s.gold("bob"))
		assert.Zero(s, s.log.count("room:"))
	})
}

func TestRun_RefusesMistakesEarly(t *testing.T) {
	open := func(o *savepoint.Options, k savepoint.Kind[race]) *savepoint.Store[race] {
		db, err := savepoint.Open(savepoint.Memory, o)
		require.NoError(t, err)
		t.Cleanup(func() { db.Close() })
		races, err := savepoint.Register(db, k)
		require.NoError(t, err)
		return races
	}
	races := open(nil, raceKind)
	for want, change := range map[string]func(*room.Game[race, string]){
		"Rate is 0":    func(g *room.Game[race, string]) { g.Rate = 0 },
		"Rate is 1001": func(g *room.Game[race, string]) { g.Rate = 1001 },
		"Game.Phases":  func(g *room.Game[race, string]) { g.Phases = nil },
		"is nil":       func(g *room.Game[race, string]) { g.Pay = nil },
	} {
		game := raceGame(nil)
		change(&game)
		_, err := room.Run(t.Context(), races, game)
		assert.ErrorContains(t, err, want)
	}

	game := raceGame(nil)
	game.Rate, game.Phases = 1000, []string{"late"}
	rooms, err := room.Run(t.Context(), races, game)
	require.NoError(t, err)
	err = rooms.Start(t.Context(), "m", begun{1})
	assert.ErrorContains(t, err, `leaves the match in phase "early"`)
	assert.NotErrorIs(t, err, savepoint.ErrRefused)

	undecided := raceKind
	undecided.Unrecorded = false
	rooms, err = room.Run(t.Context(), open(nil, undecided), raceGame(nil))
	require.NoError(t, err)
	assert.ErrorContains(t, rooms.Start(t.Context(), "m", begun{1}), "set Kind.Unrecorded")

	_, err = room.Run(t.Context(), open(&savepoint.Options{Engine: memory.New(), Shared: true}, raceKind), raceGame(nil))
	assert.ErrorIs(t, err, savepoint.ErrUnsupported)
}
