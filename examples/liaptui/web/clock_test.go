package web

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// Missed moves shorten a person's time only while another person is waiting, and never so much that
// they could not come back.
func TestClock_MissedMoves(t *testing.T) {
	now := time.Now()
	timer := Clock{Turn: 40 * time.Second}.Timer(restarted(t, now, now))
	for _, c := range []struct {
		missed  []int // by each person; the first is to move
		seconds time.Duration
	}{
		{[]int{0}, 40}, {[]int{1}, 40}, {[]int{80}, 40},
		{[]int{0, 0}, 40}, {[]int{1, 0}, 20}, {[]int{2, 0}, 10}, {[]int{3, 0}, 10}, {[]int{80, 0}, 10},
		{[]int{0, 5}, 40}, {[]int{5, 1}, 40}, {[]int{5, 1, 0}, 10},
	} {
		s := savepoint.State[game.Game]{Head: savepoint.Head{Updated: now}, Value: game.New()}
		g, r := &s.Value, rand.New(rand.NewPCG(1, 1))
		for seat, missed := range c.missed {
			name := string(rune('A' + seat))
			require.NoError(t, g.Do(game.Joined{Seat: seat, Name: name, Key: name}))
			g.Person(seat).Missed = missed
		}
		for g.ToMove != 0 || g.Phase != game.Turn {
			require.NoError(t, g.Do(game.Next(g, r)))
		}
		at, _ := timer(&s)
		assert.Equal(t, c.seconds*time.Second, at.Sub(now), c.missed)
	}
}
