package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/savepointtest"
)

func TestGame_Rules(t *testing.T) {
	k := kind(nil)
	k.Timer, k.TimerActor = nil, nil
	savepointtest.Exercise(t, k, func(ctx context.Context, games *savepoint.Store[Game], id string) error {
		for _, step := range []struct {
			player  string
			event   savepoint.Event[Game]
			refused string
		}{
			{"ann", Opened{0}, "1 to 3600"},
			{"ann", Opened{30}, ""},
			{"", Joined{"Nobody"}, "cookies"},
			{"ann", Joined{" "}, "choose a name"},
			{"ann", Joined{"Ann"}, ""},
			{"ann", Joined{"Ann"}, "already have"},
			{"ann", Started{}, "opponent"},
			{"bob", Joined{"Bob"}, ""},
			{"bob", Started{}, ""},
			{"ann", Started{}, "already started"},
			{"eve", Joined{"Eve"}, "no free seat"},
			{"ann", Called{1}, "no bid"},
			{"bob", Raised{1, 2, 3}, "not your turn"},
			{"ann", Raised{1, 11, 3}, "cannot show"},
			{"ann", Raised{1, 2, 3}, ""},
			{"bob", Raised{2, 2, 3}, "bid more"},
			{"bob", Called{1}, "turn is over"},
			{"bob", Called{2}, ""},
			{"", TimedOut{}, ""},
		} {
			_, err := games.Append(ctx, id, step.event, savepoint.By(step.player))
			if step.refused == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, step.refused)
			}
		}
		return nil
	})
}

func TestGame_WhoeverIsWrongLoses(t *testing.T) {
	games := openGames(t, savepoint.Memory, nil)
	for count, winner := range map[int]int{2: 0, 3: 2} {
		_, err := games.Save(t.Context(), "t", Game{
			Phase: "playing", Next: 2, Bid: Bid{count, 4},
			Seats: []Seat{{"ann", "Ann", []int{4}}, {"eve", "Eve", nil}, {"bob", "Bob", []int{4}}},
		})
		require.NoError(t, err)
		_, err = games.Append(t.Context(), "t", Called{}, savepoint.By("bob"))
		require.NoError(t, err)
		s, err := games.Load(t.Context(), "t")
		require.NoError(t, err)
		assert.Equal(t, "over", s.Phase)
		assert.Equal(t, winner, s.Value.Next)
	}
}

func openGames(t *testing.T, path string, o *savepoint.Options) *savepoint.Store[Game] {
	db, err := savepoint.Open(path, o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	games, err := register(db)
	require.NoError(t, err)
	return games
}

func TestGame_ValidateDice(t *testing.T) {
	for face, valid := range map[int]bool{0: false, 1: true, 6: true, 7: false, 9: false} {
		err := kind(nil).Validate(&Game{Phase: "playing", Seats: []Seat{{Dice: []int{1, face}}}})
		assert.Equal(t, valid, err == nil, "a die of %d", face)
	}
}

func TestGame_Clock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		games := openGames(t, savepoint.Memory, nil)
		left := func() time.Duration {
			s, err := games.Load(t.Context(), "t")
			require.NoError(t, err)
			due, _ := kind(nil).Timer(&s)
			assert.Equal(t, s.Value.Began, see(&s.Value, "").Began)
			return time.Until(due).Round(time.Second)
		}
		afterAMinute := func(e savepoint.Event[Game]) time.Duration {
			time.Sleep(time.Minute)
			_, err := games.Append(t.Context(), "t", e, savepoint.By(idOfSecret("ann")))
			require.NoError(t, err)
			return left()
		}
		startGame(t, games, "t", "ann", "bob")
		assert.Equal(t, 9*time.Minute, afterAMinute(Opened{600}), "an event that does not end the turn")
		assert.Equal(t, 10*time.Minute, afterAMinute(Raised{1, 1, 1}))
		assert.Equal(t, 10*time.Minute, afterAMinute(TimedOut{}))
		_, err := games.Recover(t.Context(), "t", savepoint.RecoverOptions{To: savepoint.AtSeq(5)})
		require.NoError(t, err)
		assert.Equal(t, 8*time.Minute, left(), "an undo returns the time that was left")
	})
}

// Version 1.0 did not store Began.
func TestGame_ClockWithoutBegan(t *testing.T) {
	now := time.Now()
	s := savepoint.State[Game]{Head: savepoint.Head{Phase: "playing", Updated: now}, Value: Game{Seconds: 60}}
	kind(nil).Resume(&s.Value, time.Hour)
	due, _ := kind(nil).Timer(&s)
	assert.Equal(t, now.Add(time.Minute), due)

	s.Value.nextTurn(savepoint.Meta{Time: now})
	assert.Equal(t, now, s.Value.Began, "whatever the version of the move")
}
