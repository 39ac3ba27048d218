//go:build slow

package recorded_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// redactBeside redacts the guest, and starts other when the redaction has reached the fifth roll.
// other gets a moment to finish, which it cannot use if it has to wait for the redaction.
// The redaction also names the records in more, and clears their actors and reasons.
func (s *studio) redactBeside(other func() error, more ...uint64) (redactErr, otherErr error) {
	var reached atomic.Bool
	done := make(chan struct{})
	score := *running.Load()
	hooked := rule(func(g *dice, player string, die int) error {
		if len(g.Rolls) == 5 && g.Seats[1] == "gone" && !reached.Swap(true) {
			go func() {
				defer close(done)
				otherErr = other()
			}()
			select {
			case <-done:
			case <-time.After(time.Second):
			}
		}
		return score(g, player, die)
	})
	running.Store(&hooked)
	defer running.Store(&score)
	redactErr = s.Redact(s.t.Context(), "g", append(more, 2), func(r *savepoint.Record[dice]) error {
		if r.Seq == 2 {
			r.Event = joined{"gone"}
		} else {
			r.Actor = ""
			r.Because = ""
		}
		return nil
	})
	require.True(s.t, reached.Load())
	<-done
	return redactErr, otherErr
}

// A record that keeps the state can be the only one that names the text.
func TestRedact_EverywhereFromAMark(t *testing.T) {
	const moderator = "Ottoline"
	for laterMarks := range 2 {
		s := newStudio(t).deploy(0, func(r *release) { r.kind.Events["cheered"] = cheered{} })
		s.join().play(cheered{Text: "Thanks, " + moderator})
		head, err := s.Mark(t.Context(), "g", 1, errors.New("suspect"), savepoint.By(moderator))
		require.NoError(t, err)
		for range laterMarks {
			_, err = s.Mark(t.Context(), "g", 2, errors.New("suspect"))
			require.NoError(t, err)
		}
		s.roll(6)
		require.NoError(t, s.RedactWith(t.Context(), "g", []uint64{head.Seq}, func(r *savepoint.Record[dice]) error {
			r.Actor = ""
			return nil
		}, redactOptions{Everywhere: true}))
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		require.NotContains(t, st.Value.Banner, moderator)
	}
}

func TestRedact_BesideACompactionOfItsRecord(t *testing.T) {
	s := newStudio(t).deploy(0, snapshotsEvery(4)).join().roll(10)
	err, compactErr := s.redactBeside(func() error {
		_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(12))
		return err
	})
	require.NoError(t, compactErr)
	require.NoError(t, err)
	base, err := s.At(t.Context(), "g", savepoint.AtSeq(12))
	require.NoError(t, err)
	require.NotContains(t, fmt.Sprint(base.Value), guest)
}

func TestRedact_WaitingCompactionIsCanceled(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(10)
	require.NoError(t, s.redactDuring(5, func() {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		result := make(chan error)
		go func() {
			_, err := s.Compact(ctx, "g", savepoint.AtSeq(12))
			result <- err
		}()
		require.ErrorIs(t, <-result, context.DeadlineExceeded)
	}))
}

func TestRedact_RetentionSkipsTheGame(t *testing.T) {
	s := newStudio(t).deploy(0, func(r *release) {
		r.options.Retention.MaxRecords = 1
		r.options.RetainEvery = -1
	}).join().roll(10)
	compacted := -1
	retain := func() error {
		rep, err := s.DB().Retain(t.Context())
		compacted = rep.Compacted
		return errors.Join(err, errors.Join(rep.Failed...))
	}
	require.NoError(t, s.redactDuring(5, func() {
		result := make(chan error)
		go func() { result <- retain() }()
		require.NoError(t, <-result)
	}))
	require.Zero(t, compacted)
	require.NoError(t, retain())
	require.Positive(t, compacted)
}

func TestRedact_SameRecordConcurrently(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(10)
	err, otherErr := s.redactBeside(func() error {
		return s.Redact(t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
			r.Event = joined{r.Event.(joined).Name + " for good"}
			return nil
		})
	})
	require.NoError(t, errors.Join(err, otherErr))
	s.redactSeen(guest, "gone for good").requireReplay(1).requireVerified()
}

func TestRedact_BesideAnotherProcess(t *testing.T) {
	redact := func(meanwhile func(other *studio) error) error {
		shared := memory.New()
		share := func(r *release) {
			r.options.Engine = shared.Share()
			r.options.Shared = true
		}
		other := newStudio(t).deploy(0, share)
		s := newStudio(t).deploy(0, share).join().roll(10)
		return s.redactDuring(5, func() { require.NoError(t, meanwhile(other)) })
	}
	compactTo := func(seq uint64) func(*studio) error {
		return func(other *studio) error {
			_, err := other.Compact(t.Context(), "g", savepoint.AtSeq(seq))
			return err
		}
	}
	require.NoError(t, redact(compactTo(1)))
	require.NoError(t, redact(func(other *studio) error {
		_, err := other.Append(t.Context(), "g", rolled{})
		return err
	}))

	err := redact(compactTo(12))
	require.ErrorIs(t, err, savepoint.ErrCompacted)
	require.ErrorContains(t, err, "record 2 was compacted during the redaction")

	err = redact(func(other *studio) error { return other.redactGuest(redactOptions{}) })
	require.ErrorIs(t, err, savepoint.ErrConflict)
}

// The other redaction changes the deltas of the named rolls.
func TestRedact_BesideOneOfOtherRecords(t *testing.T) {
	for _, erasable := range []bool{false, true} {
		t.Run(fmt.Sprint("erasable=", erasable), func(t *testing.T) {
			s := newStudio(t).deploy(0, func(r *release) {
				r.kind.Erasable = erasable
				r.options.KeyStore = dbtest.OutsideIn(t.TempDir()).KeyStore
			}).join().roll(10)
			err, otherErr := s.redactBeside(func() error {
				return s.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[dice]) error {
					r.Event = joined{"nobody"}
					return nil
				})
			}, 3, 4, 5, 6, 7)
			require.NoError(t, otherErr)
			require.NoError(t, err)
		})
	}
}

func TestRedact_BesideTheEndOfTheGame(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		for _, end := range []string{"close", "purge", "delete", "restart", "mark"} {
			t.Run(fmt.Sprint(end, "/recorded=", recorded), func(t *testing.T) {
				changes := []change{snapshotsEvery(4), func(r *release) { r.kind.Recorded, r.kind.Unrecorded = recorded, !recorded }}
				s := newStudio(t).deploy(0, changes...).join().roll(10)
				err, otherErr := s.redactBeside(func() (err error) {
					switch end {
					case "close":
						return s.DB().Close()
					case "purge":
						return s.Purge(t.Context(), "g")
					case "mark":
						_, err = s.Mark(t.Context(), "g", 3, errors.New("suspect"))
						return err
					}
					if _, err = s.Delete(t.Context(), "g"); err == nil && end == "restart" {
						_, err = s.Append(t.Context(), "g", joined{host})
					}
					return err
				})
				require.NoError(t, otherErr)
				switch {
				case err != nil && end == "close":
					require.ErrorIs(t, err, savepoint.ErrClosed)
				case err != nil && end == "purge":
					require.ErrorIs(t, err, savepoint.ErrNotFound)
				case end != "close" && end != "purge":
					require.NoError(t, err)
					s.deploy(0, changes...).requireVerified()
				}
			})
		}
	}
}

// redactDuring redacts the guest, and calls meanwhile when the redaction has reached roll n.
// The callback must run exactly once.
func (s *studio) redactDuring(n int, meanwhile func()) error {
	s.t.Helper()
	var reached atomic.Bool
	score := *running.Load()
	hooked := rule(func(g *dice, player string, die int) error {
		if len(g.Rolls) == n && g.Seats[1] == "gone" && !reached.Swap(true) {
			meanwhile()
		}
		return score(g, player, die)
	})
	running.Store(&hooked)
	defer running.Store(&score)
	calls := 0
	err := s.Redact(s.t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
		calls++
		r.Event = joined{"gone"}
		return nil
	})
	require.True(s.t, reached.Load())
	require.Equal(s.t, 1, calls)
	return err
}

// The log is compacted after each of the redaction's reads in turn, unless the redaction has locked it.
func TestRedact_CompactionAtAnyTime(t *testing.T) {
	for n, reached := int64(1), true; reached; n++ {
		e := faulty.New()
		s := newStudio(t).deploy(0, func(r *release) { r.options.Engine = e }).join().roll(6)
		reached = false
		var loads atomic.Int64
		heal := e.Inject(faulty.AfterLoad(func(string, engine.LoadRange) {
			if loads.Add(1) != n {
				return
			}
			reached = true
			if _, err := s.Compact(t.Context(), "g", savepoint.AtSeq(1)); err != nil {
				require.ErrorIs(t, err, savepoint.ErrNested)
			}
		}))
		require.NoError(t, s.redactGuest(redactOptions{}), "read %d", n)
		heal()
		s.redactSeen(guest, "gone").requireReplay(1).requireVerified().stop()
	}
}

// A rewrite from Apply would wait for the redaction that runs it.
func TestRedact_NestedRewrites(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(10)
	require.NoError(t, s.redactDuring(5, func() {
		require.ErrorIs(t, s.redactGuest(redactOptions{}), savepoint.ErrNested)
		_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(1))
		require.ErrorIs(t, err, savepoint.ErrNested)
	}))
	s.redactSeen(guest, "gone").requireReplay(1).requireVerified()
}

func TestRedact_CallbackHoldsTheLock(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(10)
	err := s.Redact(t.Context(), "g", []uint64{2}, func(*savepoint.Record[dice]) error {
		_, err := s.Append(t.Context(), "g", rolled{})
		return err
	})
	require.ErrorIs(t, err, savepoint.ErrNested)
}

// The players never pause, and in the second game one of them keeps undoing.
func TestRedact_FinishesUnderContinuousPlay(t *testing.T) {
	short := withRule(func(g *dice, _ string, _ int) error {
		g.Rolls = nil
		return nil
	})
	for _, undoes := range []bool{false, true} {
		s := newStudio(t).deploy(0, short).join().roll(50)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		var players sync.WaitGroup
		for seat := range 2 {
			players.Go(func() {
				for ctx.Err() == nil {
					if undoes && seat == 0 {
						s.Update(ctx, "g", func(m *savepoint.Machine[dice]) error { return m.RevertTo(savepoint.AtSeq(3)) })
					} else {
						s.Append(ctx, "g", rolled{seat})
					}
				}
			})
		}
		err := s.redactGuest(redactOptions{})
		require.NoError(t, ctx.Err())
		stop()
		players.Wait()
		require.NoError(t, err)
		for st, err := range s.DB().States(t.Context(), "dice", "g", savepoint.AtSeq(1)) {
			require.NoError(t, err)
			require.NotContains(t, fmt.Sprint(st.Value), guest, "state %d", st.Seq)
		}
		s.requireVerified()
	}
}
