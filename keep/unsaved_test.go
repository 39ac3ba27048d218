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
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/report"
)

// obstacles keep a playedDen from being saved. Each returns a part of the report, and a function
// that removes the obstacle, or nil if only Reload helps.
var obstacles = map[string]func(s *dens, d *den) (text string, remove func()){
	"stale": func(s *dens, _ *den) (string, func()) {
		s.onRepair(func(string, func(*den) error) {})
		repairs["another copy"](s)
		return "call Reload", nil
	},
	"label": func(_ *dens, d *den) (string, func()) {
		d.label = "two\nlines"
		return "label", func() { d.label = "" }
	},
	"unregistered type": func(_ *dens, d *den) (string, func()) {
		d.effect = tagSet{}
		return "RegisterType", func() { d.effect = nil }
	},
	"phase": func(_ *dens, d *den) (string, func()) {
		d.phase = "unknown"
		return "Legal", func() { d.phase = "" }
	},
	"disk": func(s *dens, _ *den) (string, func()) {
		s.full.Store(true)
		return "save again", func() { s.full.Store(false) }
	},
}

var unwaited = map[string]func(s *dens, d *den){
	"Go":   func(s *dens, d *den) { s.Go(s.t.Context(), "a", d) },
	"Send": func(s *dens, d *den) { s.Send("a", d, &d.mu, nil) },
	"Send without a lock": func(s *dens, d *den) {
		s.Send("a", d, nil, nil)
		_, _ = s.Save(s.t.Context(), "a", d)
	},
}

func (s *dens) reports() int { return strings.Count(s.logged(), "no longer saved") }

// giveUp takes back the unsaved moves of d, so that the database closes without an error.
func (s *dens) giveUp(d *den) {
	s.full.Store(false)
	time.Sleep(time.Minute)
	d.mu.Lock()
	defer d.mu.Unlock()
	must(s.Reload(s.t.Context(), "a", d))
}

func TestUnsaved_IsReportedUntilItEnds(t *testing.T) {
	for name, obstruct := range obstacles {
		for call, write := range unwaited {
			for _, end := range []string{"save", "Reload", "Delete"} {
				for _, wait := range []time.Duration{1500 * time.Millisecond, time.Minute} {
					// Only Reload helps a stale room, and this disk takes a second for each attempt.
					if (name == "stale" && end != "Reload") || (name == "disk" && call != "Go" && wait < time.Minute) {
						continue
					}
					t.Run(fmt.Sprint(name, " ", call, " ", end, " ", wait), func(t *testing.T) {
						long.OneIn(t, 4)
						withDens(t, map[string][]string{"": {"over"}}, func(t *testing.T, s *dens) {
							d := s.playedDen()
							text, remove := obstruct(s, d)
							d.host = "bob"
							write(s, d)
							time.Sleep(wait)
							want := 0
							if wait == time.Minute {
								want = 1
								assert.Regexp(t, `level=ERROR .* kind=den id=a .*`+text, s.logged())
								assert.Regexp(t, `"a": .*`+text, s.unsaved())
							} else {
								assert.Empty(t, s.unsaved())
							}
							require.Equal(t, want, s.reports(), s.logged())
							assert.LessOrEqual(t, strings.Count(s.unsaved(), "save again"), 1)

							s.full.Store(false)
							time.Sleep(1100 * time.Millisecond)
							d.mu.Lock()
							switch end {
							case "save":
								remove()
								write(s, d)
							case "Reload":
								must(s.Reload(t.Context(), "a", d))
							case "Delete":
								if call != "Go" { // The waiting move is lost; see the next test.
									must(s.Reload(t.Context(), "a", d))
								} else {
									want = 1
								}
								require.NoError(t, s.Delete(t.Context(), "a", d))
							}
							d.mu.Unlock()
							time.Sleep(time.Minute)
							assert.Empty(t, s.unsaved())
							assert.Equal(t, want, s.reports())
							runtime.KeepAlive(d)
						})
					})
				}
			}
		}
	}
}

// The move that could not be saved is withdrawn, and the room is closed while its message waits.
func TestUnsaved_EndsWhenNothingIsLeftToSave(t *testing.T) {
	for _, call := range []string{"Send", "Send without a lock"} {
		withDens(t, nil, func(t *testing.T, s *dens) {
			d := s.playedDen()
			_, remove := obstacles["unregistered type"](s, d)
			unwaited[call](s, d)
			time.Sleep(time.Minute)
			require.NotEmpty(t, s.unsaved())
			d.mu.Lock()
			remove()
			require.NoError(t, s.Delete(t.Context(), "a", d))
			unwaited[call](s, d)
			d.mu.Unlock()
			time.Sleep(time.Minute)
			assert.Empty(t, s.unsaved(), call)
			runtime.KeepAlive(d)
		})
	}
}

// A room that can never be saved must not be retried for ever once it is closed.
func TestUnsaved_EndsWhenTheRoomIsClosed(t *testing.T) {
	for _, name := range []string{"label", "unregistered type"} {
		withDens(t, nil, func(t *testing.T, s *dens) {
			d, sent := s.playedDen(), make(chan bool, 1)
			obstacles[name](s, d)
			s.Send("a", d, &d.mu, func() { sent <- true })
			time.Sleep(time.Minute)
			require.Empty(t, sent)
			require.NoError(t, s.Delete(t.Context(), "a", d))
			time.Sleep(time.Minute)
			require.Len(t, sent, 1, name)
			assert.Equal(t, 1, s.reports())
			runtime.GC()
			for n := 0; s.unsaved() != ""; n++ { // The cleanups need further cycles.
				require.Less(t, n, 1000, name)
				runtime.GC()
			}
		})
	}
}

func TestUnsaved_TickLoop(t *testing.T) {
	for name := range obstacles {
		withDens(t, map[string][]string{"": {"over"}}, func(t *testing.T, s *dens) {
			d := s.playedDen()
			obstacles[name](s, d)
			s.Machines().DB().Health()
			for tick := range 100 { // On the disk, the latest save is always pending.
				d.host = fmt.Sprint(tick)
				s.Go(t.Context(), "a", d)
				time.Sleep(100 * time.Millisecond)
			}
			assert.Equal(t, 1, s.reports(), name)
			assert.NotEmpty(t, s.unsaved(), name)
			if health := s.Machines().DB().Health(); name != "disk" { // The other rooms can be played.
				assert.Equal(t, report.Degraded, health.Status, "%s: %v", name, health.Reasons)
			}
			s.full.Store(false)
			time.Sleep(time.Minute)
			must(s.Reload(t.Context(), "a", d))
		})
	}
}

func TestUnsaved_ManyRefusalsNeedNoGrace(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		repairs["another copy"](s)
		for tick := range 20 {
			d.host = fmt.Sprint(tick)
			s.Go(t.Context(), "a", d)
		}
		assert.Equal(t, 1, s.reports())
	})
}

func TestUnsaved_IsLoggedAtClose(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		obstacles["label"](s, d)
		s.Go(t.Context(), "a", d)
		require.NoError(t, s.Machines().DB().Close())
		assert.Contains(t, s.log.String(), "no longer saved")
	})
}

func TestUnsaved_NotForAFailedSaveOrLeavingPlayers(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.playedDen()
		_, remove := obstacles["label"](s, d)
		_, err := s.Save(t.Context(), "a", d)
		require.Error(t, err)
		time.Sleep(time.Minute)
		remove()
		require.NoError(t, s.Delete(t.Context(), "a", d))
		for n := range 8 {
			d.host = fmt.Sprint(n)
			s.send(d)
			require.ErrorIs(t, s.Go(t.Context(), "a", d).Err(), savepoint.ErrDeleted)
			time.Sleep(time.Minute)
		}
		assert.Empty(t, s.logged())
	})
}

// Each request has its own copy of the room, and handles the error of its Go.
func TestUnsaved_NotForAGoWhoseErrorWasRead(t *testing.T) {
	for name, obstruct := range obstacles {
		t.Run(name, func(t *testing.T) {
			withDens(t, map[string][]string{"": {"over"}}, func(t *testing.T, s *dens) {
				d := s.playedDen()
				obstruct(s, d)
				for n := range 20 {
					d.host = fmt.Sprint(n)
					require.Error(t, s.Go(t.Context(), "a", d).Err())
				}
				first, second := s.Go(t.Context(), "a", d), s.Go(t.Context(), "a", d)
				require.Error(t, first.Err())
				require.Error(t, second.Err())
				time.Sleep(time.Minute)
				assert.Zero(t, s.reports(), s.logged())
				assert.Empty(t, s.unsaved())

				ack := s.Go(t.Context(), "a", d)
				time.Sleep(time.Minute)
				assert.Equal(t, 1, s.reports(), "nobody has read this error")
				assert.NotEmpty(t, s.unsaved())
				require.Error(t, ack.Err())
				assert.Empty(t, s.unsaved(), "it has been read now")
				s.giveUp(d)
			})
		})
	}
}

// A Go tells its caller nothing about the messages of a Send.
func TestUnsaved_ReadingAnErrorHidesNoSend(t *testing.T) {
	for name, obstruct := range obstacles {
		for _, locks := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", locks), func(t *testing.T) {
				withDens(t, map[string][]string{"": {"over"}}, func(t *testing.T, s *dens) {
					d := s.playedDen()
					obstruct(s, d)
					if d.host = "bob"; locks {
						unwaited["Send"](s, d)
					} else {
						s.Send("a", d, nil, nil)
					}
					time.Sleep(time.Minute)
					d.mu.Lock()
					ack := s.Go(t.Context(), "a", d)
					d.mu.Unlock()
					require.Error(t, ack.Err())
					time.Sleep(time.Minute)
					assert.Equal(t, 1, s.reports())
					assert.NotEmpty(t, s.unsaved())
					s.giveUp(d)
				})
			})
		}
	}
}

// The package looks at the Ack for its own purposes, which must not count as the caller's reading.
func TestUnsaved_OnlyTheCallerReadsAnError(t *testing.T) {
	withDens(t, map[string][]string{"": {"over"}}, func(t *testing.T, s *dens) {
		d := s.playedDen()
		obstacles["disk"](s, d)
		d.host = "bob"
		s.Go(t.Context(), "a", d)
		time.Sleep(time.Minute)
		d.phase = "unknown"
		_, err := s.Save(t.Context(), "a", d)
		require.ErrorIs(t, err, savepoint.ErrIllegal)
		assert.NotEmpty(t, s.unsaved())
		s.giveUp(d)
	})
}

// hosts returns the hosts of the game's past states, without repetitions.
func (s *dens) hosts() (hosts []string) {
	for r := range s.Machines().Events(s.t.Context(), "a", savepoint.EventRange{}) {
		if state, err := s.At(s.t.Context(), "a", savepoint.AtSeq(r.Seq)); err == nil && !state.Deleted {
			hosts = append(hosts, state.Value.host)
		}
	}
	return hosts
}

func TestDelete_StoresTheFirstSendAfterIt(t *testing.T) {
	for name, c := range map[string]struct {
		before, after func(s *dens, d *den)
		want          []string
	}{
		"nothing else": {want: []string{"ann", "ann+", "winner"}},
		"a waiting move": {
			before: func(s *dens, d *den) { d.host = "bob"; s.Send("a", d, nil, nil) },
			after:  func(s *dens, d *den) { _, _ = s.Save(s.t.Context(), "a", d) },
			want:   []string{"ann", "ann+", "bob", "winner"},
		},
		"a Save and a Go": {
			after: func(s *dens, d *den) {
				d.host = "bob"
				_, err := s.Save(s.t.Context(), "a", d)
				require.ErrorIs(s.t, err, savepoint.ErrDeleted)
				require.ErrorIs(s.t, s.Go(s.t.Context(), "a", d).Err(), savepoint.ErrDeleted)
			},
			want: []string{"ann", "ann+", "winner"},
		},
		"a full disk": {
			after: func(s *dens, _ *den) {
				s.full.Store(true)
				time.AfterFunc(time.Second/2, func() { s.full.Store(false) })
			},
			want: []string{"ann", "ann+", "winner"},
		},
		"a Send":      {after: (*dens).send, want: []string{"ann", "ann+"}},
		"a purge":     {after: func(s *dens, _ *den) { require.NoError(s.t, s.Machines().Purge(s.t.Context(), "a")) }},
		"a redaction": {after: func(s *dens, _ *den) { repairs["Redact"](s) }, want: []string{"ann", "ann"}},
		"a missed redaction": {
			before: func(s *dens, _ *den) { repairs["Redact"](s); must(s.Machines().Delete(s.t.Context(), "a")) },
			want:   []string{"ann", "ann"},
		},
		"a successor": {
			after: func(s *dens, _ *den) {
				next := &den{host: "cy"}
				save(s.t, s.Store, "a", next)
				require.NoError(s.t, s.Delete(s.t.Context(), "a", next))
			},
			want: []string{"ann", "ann+", "cy"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				d := s.playedDen()
				if c.before != nil {
					c.before(s, d)
				}
				require.NoError(t, s.Delete(t.Context(), "a", d))
				if c.after != nil {
					c.after(s, d)
				}
				for _, d.host = range []string{"winner", "left"} {
					s.send(d)
					synctest.Wait()
				}
				assert.Equal(t, c.want, s.hosts())
				assert.Empty(t, s.host())
				_, err := s.Save(t.Context(), "a", d)
				assert.ErrorIs(t, err, savepoint.ErrDeleted)
				time.Sleep(time.Minute)
				assert.Zero(t, s.reports())
			})
		})
	}
}

func TestDelete_LeavingAddsNoSecondGame(t *testing.T) {
	for name, c := range map[string]struct {
		waits bool   // the winning move is not saved before Delete
		phase string // after Delete
		want  []string
	}{
		"a saved result":   {phase: "over", want: []string{"ann", "ann+", "winner"}},
		"a waiting result": {waits: true, phase: "over", want: []string{"ann", "ann+", "winner"}},
		"a rematch":        {phase: "playing", want: []string{"ann", "ann+", "winner", "next"}},
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				d := s.playedDen()
				d.phase, d.host = "over", "winner"
				if s.Send("a", d, nil, nil); !c.waits {
					save(t, s.Store, "a", d)
				}
				require.NoError(t, s.Delete(t.Context(), "a", d))
				_, err := s.Save(t.Context(), "a", d)
				require.ErrorIs(t, err, savepoint.ErrDeleted)

				d.phase, d.host = c.phase, "next"
				s.send(d)
				time.Sleep(time.Minute)
				assert.Equal(t, c.want, s.hosts())
				assert.Empty(t, s.logged())
			})
		})
	}
}

func TestFork_NeverTakesOverItsOriginal(t *testing.T) {
	for name, meanwhile := range map[string]func(s *dens, original *den){
		"nothing":   func(*dens, *den) {},
		"finished":  func(s *dens, d *den) { d.phase = "over"; s.send(d) },
		"deleted":   func(s *dens, d *den) { require.NoError(s.t, s.Delete(s.t.Context(), "a", d)) },
		"compacted": func(s *dens, _ *den) { must(s.Machines().Compact(s.t.Context(), "fork", savepoint.Latest())) },
		"forked again": func(s *dens, _ *den) {
			must(s.Machines().Fork(s.t.Context(), "fork", savepoint.Latest(), "b"))
			require.NoError(s.t, s.Machines().Purge(s.t.Context(), "fork"))
			must(s.Machines().Fork(s.t.Context(), "b", savepoint.Latest(), "fork"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDenFile(t, func(t *testing.T, s *dens, reopen func(...func(string) error)) {
				ctx := t.Context()
				s.playedDen()
				must(s.Machines().Fork(ctx, "a", savepoint.AtSeq(1), "fork"))
				reopen()
				original := load(t, s.Store, "a")
				meanwhile(s, original)
				fork, want := load(t, s.Store, "fork"), s.hosts()

				fork.host = "support"
				s.send(fork)
				synctest.Wait()
				assert.Contains(t, s.unsaved(), "Kind.Attach")
				save(t, s.Store, "fork", fork)
				assert.Empty(t, s.unsaved())

				require.NoError(t, s.Machines().Purge(ctx, "fork"))
				_, err := s.Save(ctx, "a", fork)
				assert.ErrorIs(t, err, savepoint.ErrConflict)
				_, err = s.Revert(ctx, "a", fork, savepoint.BeforeLast())
				assert.ErrorIs(t, err, savepoint.ErrConflict)
				require.NoError(t, s.Delete(ctx, "a", fork))
				s.send(fork)
				assert.Equal(t, want, s.hosts())
				if name != "deleted" {
					s.moves(original)
				}
			})
		})
	}
}

// A game that the application has saved under a second ID is no fork, and can be restored.
func TestTakeover_ByASavedCopy(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		d := s.finishedDen()
		for range 2 {
			d.host += "+"
			save(t, s.Store, "slot", d)
		}
		must(s.Machines().Compact(t.Context(), "slot", savepoint.AtSeq(1)))
		s.moves(load(t, s.Store, "slot"))
	})
}

func TestFork_MayReplaceAnotherGame(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		s.finishedDen()
		save(t, s.Store, "puzzle", &den{host: "bob"})
		must(s.Machines().Fork(t.Context(), "puzzle", savepoint.Latest(), "template"))
		s.moves(load(t, s.Store, "template"))
	})
}

// An import has only the record of the fork, as in a file of savepoint 0.5.0.
func TestFork_AfterAnImport(t *testing.T) {
	path, kind := tempFile(t), keep.Kind[den]{Name: "den"}
	s := register(t, open(t, path, nil), kind)
	save(t, s, "a", &den{host: "ann"})
	must(s.Machines().Fork(t.Context(), "a", savepoint.Latest(), "fork"))
	require.NoError(t, s.Machines().DB().Close())
	s = register(t, open(t, reimport(t, path), nil), kind)
	_, err := s.Save(t.Context(), "a", load(t, s, "fork"))
	require.ErrorIs(t, err, savepoint.ErrConflict)
}

// A call that writes nothing waits for the game's pending write, and returns its error.
func TestUnsaved_OnlyItsOwnAckTellsOfAGo(t *testing.T) {
	for name, call := range map[string]func(s *dens, older *den, ack *savepoint.Ack){
		"Flush": func(s *dens, _ *den, _ *savepoint.Ack) { _ = s.Machines().DB().Flush(s.t.Context()) },
		"Load":  func(s *dens, _ *den, _ *savepoint.Ack) { _, _ = s.Machines().Load(s.t.Context(), "a") },
		"Done":  func(_ *dens, _ *den, ack *savepoint.Ack) { <-ack.Done() },
		"Head":  func(_ *dens, _ *den, ack *savepoint.Ack) { ack.Head() },
		"Update": func(s *dens, _ *den, _ *savepoint.Ack) {
			_, _ = s.Machines().Update(s.t.Context(), "a", func(*savepoint.Machine[keep.Document]) error { return nil })
		},
		"another copy's Save": func(s *dens, older *den, _ *savepoint.Ack) { _, _ = s.Save(s.t.Context(), "a", older) },
	} {
		t.Run(name, func(t *testing.T) {
			withDens(t, nil, func(t *testing.T, s *dens) {
				older := s.playedDen()
				d := load(t, s.Store, "a")
				s.full.Store(true)
				d.host = "bob"
				call(s, older, s.Go(t.Context(), "a", d))
				time.Sleep(time.Minute)
				assert.Equal(t, 1, s.reports())
				assert.NotEmpty(t, s.unsaved())
				s.giveUp(d)
			})
		})
	}
}
