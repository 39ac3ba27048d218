package web

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
)

// TestSee_HiddenHands plays a game, and after each move rearranges the pieces that a viewer cannot
// see. The view must not change.
func TestSee_HiddenHands(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	keys := [game.Seats]string{"a", "b", "", "d"}
	g := game.New()
	for seat, key := range keys {
		require.NoError(t, g.Do(game.Joined{Seat: seat, Name: string(rune('A' + seat)), Key: key}))
	}
	for e := game.Next(&g, r); e != nil && g.Round < 4; e = game.Next(&g, r) {
		require.NoError(t, g.Do(e))
		for seat, viewer := range append(keys[:], "nobody") {
			other := g.Clone()
			var hidden []*game.Piece
			for i := range other.Players {
				if i == seat && viewer != "" {
					continue
				}
				for j := range other.Players[i].Hand {
					hidden = append(hidden, &other.Players[i].Hand[j])
				}
			}
			r.Shuffle(len(hidden), func(i, j int) { *hidden[i], *hidden[j] = *hidden[j], *hidden[i] })
			require.Equal(t, see(&g, viewer), see(&other, viewer), "%s: %q sees hidden pieces", g.Phase, viewer)
		}
	}
	assert.Equal(t, 4, g.Round)
}

// No two decisions of a game have the same Step, and every move shows on a spectator's table.
func TestSee_Step(t *testing.T) {
	for seed := range uint64(20) {
		r, g := rand.New(rand.NewPCG(seed, 3)), game.New()
		asked := map[string]bool{}
		for e := game.Next(&g, r); e != nil; e = game.Next(&g, r) {
			before := g.Clone()
			require.NoError(t, g.Do(e))
			table := see(&g, "")
			require.NotEqual(t, see(&before, ""), table, "%#v", e)
			if g.ToMove != game.NoSeat {
				require.False(t, asked[table.Step], table.Step)
				asked[table.Step] = true
			}
		}
	}
}

// An error of Validate is logged, and the player gets none of its text.
func TestFail_Validate(t *testing.T) {
	g := game.New()
	g.Players[0].Hand = []game.Piece{99}
	why := g.Validate()
	require.ErrorIs(t, why, game.ErrInvalid)
	w := httptest.NewRecorder()
	new(handler).fail(w, httptest.NewRequest(http.MethodPost, "/play", nil), "t", &savepoint.RefusedError{Why: why})
	assert.Equal(t, "That did not work. See the server's log for the reason.\n", w.Body.String())
}

// restarted returns a database whose server made its last move at down, and started again at up.
func restarted(t *testing.T, down, up time.Time) *savepoint.DB {
	t.Helper()
	path := filepath.Join(t.TempDir(), "games.db")
	open := func(now time.Time) *savepoint.Store[game.Game] {
		db, err := savepoint.Open(path, &savepoint.Options{Now: func() time.Time { return now }})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, db.Close()) })
		kind := stored.Kind()
		kind.Timer = Clock{}.Timer(db)
		games, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		return games
	}
	games := open(down)
	_, err := games.Append(t.Context(), "t", stored.Event(game.Joined{Seat: 0, Name: "Ann", Key: "a"}))
	require.NoError(t, err)
	require.NoError(t, games.DB().Close())
	return open(up).DB()
}

// A person who plays against bots has no clock until their first declaration. Among people, the
// clock runs from the start.
func TestClock_FirstMove(t *testing.T) {
	now := time.Now()
	timer := Clock{Turn: time.Minute}.Timer(restarted(t, now, now))
	// untimed returns the round and the phase of each move that has no clock, in two rounds.
	untimed := func(seed uint64, people ...string) (moves []string) {
		s := savepoint.State[game.Game]{Head: savepoint.Head{Updated: now}, Value: game.New()}
		g, r := &s.Value, rand.New(rand.NewPCG(seed, 1))
		for seat, name := range people {
			require.NoError(t, g.Do(game.Joined{Seat: seat, Name: name, Key: name}))
		}
		for g.Round < 3 && g.Phase != game.GameOver {
			if at, _ := timer(&s); at.IsZero() && g.Phase != game.Waiting {
				assert.Zero(t, g.ToMove, "only Ann may keep the table waiting")
				moves = append(moves, fmt.Sprint(g.Round, " ", g.Phase))
			}
			require.NoError(t, g.Do(game.Next(g, r)))
		}
		return slices.Compact(moves)
	}
	openings := map[string]bool{}
	for seed := range uint64(50) {
		openings[strings.Join(untimed(seed, "Ann"), ", ")] = true
		assert.Empty(t, untimed(seed, "Ann", "Bob"))
	}
	assert.Equal(t, map[string]bool{"1 declaration": true, "1 preparation, 1 declaration": true}, openings)
}

// TestClock_Timer checks when a game's automatic moves are due.
func TestClock_Timer(t *testing.T) {
	started := time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC)
	c := Clock{Turn: 40 * time.Second, Pace: time.Second}
	timer := c.Timer(restarted(t, started.Add(-time.Hour), started))
	s := savepoint.State[game.Game]{Head: savepoint.Head{Updated: started.Add(time.Minute)}, Value: game.New()}
	g, r := &s.Value, rand.New(rand.NewPCG(1, 1))
	after := func() time.Duration {
		at, e := timer(&s)
		require.NotNil(t, e)
		return at.Sub(s.Updated)
	}
	none := func() {
		t.Helper()
		at, e := timer(&s)
		assert.Zero(t, at)
		assert.Nil(t, e)
	}
	require.NoError(t, g.Do(game.Joined{Seat: 0, Name: "Ann", Key: "a"}))
	none() // waiting for players
	for g.ToMove != 0 || g.Phase != game.Turn {
		require.NoError(t, g.Do(game.Next(g, r)))
		if g.ToMove > 0 {
			assert.Equal(t, 3*time.Second, after(), "a bot")
		}
	}
	assert.Equal(t, 40*time.Second, after())
	s.Updated = started.Add(-time.Hour - 10*time.Second)
	assert.Equal(t, time.Hour+40*time.Second, after(), "the hour without a server does not count")
	g.People = nil
	none() // A game of bots is driven by the process that started it.
}
