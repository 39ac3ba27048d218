package game

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestJoined_Rules(t *testing.T) {
	g := New()
	require.NoError(t, g.Validate())
	refused(t, &g, Started{}, "seats are still free")
	do(t, &g, Joined{Seat: 2, Name: "Ann"})
	refused(t, &g, Joined{Seat: 2, Name: "Ben"}, `seat 2 is taken by "Ann"`)
	refused(t, &g, Joined{Seat: 1, Name: "Ann"}, `"Ann" is already at this table`)
	refused(t, &g, Joined{Seat: 4, Name: "Ben"}, "seat 4 does not exist")
	refused(t, &g, Joined{Seat: -1, Name: "Ben"}, "seat -1 does not exist")
	refused(t, &g, Joined{Seat: 1, Name: ""}, "the name is 0 bytes long")
	refused(t, &g, Joined{Seat: 1, Name: strings.Repeat("x", MaxName+1)}, "the name is 65 bytes long")
	refused(t, &g, Dealt{}, "requires phase preparation, but the game is in phase waiting")
	do(t, &g, Joined{Seat: 0, Name: "Ben"}, Joined{Seat: 1, Name: "Cid"}, Joined{Seat: 3, Name: strings.Repeat("x", MaxName)}, Started{})
	refused(t, &g, Started{}, "requires phase waiting")
	refused(t, &g, Joined{Seat: 1, Name: "Eve"}, "requires phase waiting")
	assert.Equal(t, 1, g.Round)
	assert.Empty(t, g.People)
}

// A person can take only one seat, and the moves that the clock makes for them are counted. A game
// with people keeps the previous turn for display.
func TestGame_People(t *testing.T) {
	g := New()
	do(t, &g, Joined{Seat: 1, Name: "Ann", Key: "a"})
	refused(t, &g, Joined{Seat: 2, Name: "Ben", Key: "a"}, `already seated as "Ann"`)
	do(t, &g, Joined{Seat: 2, Name: "Ben", Key: "b"}, Joined{Seat: 0, Name: "Bot 1"}, Joined{Seat: 3, Name: "Bot 2"})
	assert.Len(t, g.People, 2)
	for range 3 {
		for seat := range Seats {
			g.Moved(seat, true)
		}
	}
	g.Moved(2, false)
	assert.Equal(t, []Person{{1, "a", 3}, {2, "b", 0}}, g.People)
	assert.Empty(t, g.Seen(1).People)

	r := rand.New(rand.NewPCG(1, 2))
	for e := Next(&g, r); g.Round < 2; e = Next(&g, r) {
		plays := g.Plays
		do(t, &g, e)
		if _, ok := e.(TurnScored); ok {
			assert.Equal(t, plays, g.Last)
		}
	}
	assert.Empty(t, g.Last)
}
