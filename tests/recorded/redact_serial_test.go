package recorded_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// redactBeside redacts the guest, and starts other when the redaction has reached the fifth roll.
// other gets a moment to finish, which it cannot use if the redaction holds the game's lock.
// The redaction also names the records in more, but leaves them as they are.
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
	s := newStudio(t).deploy(0, func(r *release) { r.kind.Events["cheered"] = cheered{} })
	s.join().play(cheered{Text: "Thanks, " + moderator})
	head, err := s.Mark(t.Context(), "g", 1, errors.New("suspect"), savepoint.By(moderator))
	require.NoError(t, err)
	s.roll(6)
	require.NoError(t, s.RedactWith(t.Context(), "g", []uint64{head.Seq}, func(r *savepoint.Record[dice]) error {
		r.Actor = ""
		return nil
	}, redactOptions{Everywhere: true}))
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	require.NotContains(t, st.Value.Banner, moderator)
}

// challenged names a seated player.
type challenged struct{ Name string }

func (e challenged) Apply(g *dice, _ savepoint.Meta) error {
	if !slices.Contains(g.Seats, e.Name) {
		return errors.New("no such player")
	}
	return nil
}

func TestRedact_LateMoveNeedsTheData(t *testing.T) {
	s := newStudio(t).deploy(0, func(r *release) { r.kind.Events["challenged"] = challenged{} }).join().roll(10)
	err, _ := s.redactBeside(func() error {
		_, err := s.Append(t.Context(), "g", challenged{guest})
		return err
	})
	require.NoError(t, err)
}

// signed copies its actor into the state.
type signed struct{}

func (signed) Apply(g *dice, m savepoint.Meta) error {
	g.Banner = m.Actor
	return nil
}

func TestRedact_ReportsLateMetadata(t *testing.T) {
	var log strings.Builder
	s := newStudio(t).deploy(0, func(r *release) {
		r.kind.Events["signed"] = signed{}
		r.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
	}).join().roll(10)
	err, moveErr := s.redactBeside(func() error {
		_, err := s.Append(t.Context(), "g", signed{}, savepoint.By(guest))
		return err
	})
	require.NoError(t, errors.Join(err, moveErr))
	s.stop()
	require.Contains(t, log.String(), "redact them too")
}

func TestRedact_BesideACompactionOfItsRecord(t *testing.T) {
	s := newStudio(t).deploy(0, snapshotsEvery(4)).join().roll(10)
	err, compactErr := s.redactBeside(func() error {
		_, err := s.Compact(t.Context(), "g", savepoint.AtSeq(12))
		return err
	})
	require.NoError(t, compactErr)
	require.NoError(t, err)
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
				changes := []change{snapshotsEvery(4), func(r *release) { r.kind.Recorded = recorded }}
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
