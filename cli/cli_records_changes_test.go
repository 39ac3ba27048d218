//go:build slow

package cli_test

import (
	"math/big"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// savedMoves returns a closed file with the game "a", which is loaded and saved for each move.
func savedMoves[T any](t *testing.T, game *T, moves ...func(*T)) string {
	path := filepath.Join(t.TempDir(), "g.db")
	db := openLogged(t, path, false)
	s, err := keep.Register(db, keep.Kind[T]{Name: "game"})
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "a", game)
	require.NoError(t, err)
	for _, move := range moves {
		g, err := s.Load(t.Context(), "a")
		require.NoError(t, err)
		move(g.Value)
		_, err = s.Save(t.Context(), "a", g.Value)
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	return path
}

func loggedText(t *testing.T, args ...string) string {
	return strings.Join(loggedLines(t, nil, args...), "\n")
}

func TestLog_ReferenceToAnotherPlace(t *testing.T) {
	ann := &whistPlayer{Name: "ann"}
	path := savedMoves(t, &whist{Players: []*whistPlayer{ann, {Name: "bob"}}, Turn: ann},
		func(g *whist) { g.Turn = nil },
		func(g *whist) { g.Turn = g.Players[1] },
		func(g *whist) { g.Players[0], g.Players[1] = g.Players[1], g.Players[0] })
	assert.Contains(t, loggedText(t, "show", path, "a", "-diff", "1", "-at", "3"), "Turn: &Players[0] → &Players[1]")
	assert.Contains(t, loggedText(t, "log", path, "a", "-after", "3"), "Turn: &Players[1] → &Players[0]")
}

func TestLog_LongOldValue(t *testing.T) {
	path := savedMoves(t, &whist{Played: make([]int, 100)}, func(g *whist) { g.Played = nil })
	assert.Contains(t, loggedText(t, "log", path, "a"), "... → null")
}

func TestLog_ListStateAfterDeletion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "g.db")
	s, err := savepoint.Register(openLogged(t, path, true), savepoint.Kind[[]int]{Name: "game"})
	require.NoError(t, err)
	for _, n := range []int{1, 2} {
		_, err = s.Save(t.Context(), "a", []int{n})
		require.NoError(t, err)
		_, err = s.Delete(t.Context(), "a")
		require.NoError(t, err)
	}
	assert.Contains(t, loggedText(t, "log", path, "a"), "[2]")
}

func TestLog_KindThatLeftKeep(t *testing.T) {
	type game struct{ Pot *big.Int }
	path := savedMoves(t, &whist{})
	loggedText(t, "purge", path, "a", "-yes")
	s, err := savepoint.Register(openLogged(t, path, true), savepoint.Kind[game]{Name: "game"})
	require.NoError(t, err)
	for _, n := range []int64{1, 2} {
		_, err = s.Save(t.Context(), "a", game{big.NewInt(n)})
		require.NoError(t, err)
	}
	assert.Contains(t, loggedText(t, "log", path, "a"), `Pot: "1" → "2"`)
}

func TestLog_TailAndQuery(t *testing.T) {
	score := func(g *whistPlayer) { g.Score++ }
	path := savedMoves(t, &whistPlayer{}, score, score)
	assert.Equal(t, []string{"a 2 changed Score: 0 → 1", "a 3 changed Score: 1 → 2"}, loggedLines(t, nil, "tail", path, "-n", "2"))
	assert.Equal(t, []string{"a 3 changed Score: 1 → 2", "a 2 changed Score: 0 → 1"}, loggedLines(t, nil, "query", path, "-newest")[:2])
	assert.Contains(t, loggedText(t, "tail", path, "-json"), `{"Score":2}`)
}

func TestLog_LongChangeHidesNoField(t *testing.T) {
	type seat struct {
		Hand  []int
		Score int
	}
	type game struct {
		Deck  []int
		Seats []seat
	}
	path := savedMoves(t, &game{make([]int, 1001), []seat{{make([]int, 50), 1}, {make([]int, 50), 249}}},
		func(g *game) { g.Deck, g.Seats = []int{}, []seat{{[]int{}, 0}, {[]int{}, 0}} })
	want := []string{"Deck[0]: 0 → (absent)", "Seats[0].Score: 1 → 0", "Seats[1].Hand[0]: 0 → (absent)", "Seats[1].Score: 249 → 0"}
	assert.Subset(t, loggedLines(t, nil, "log", path, "a", "-after", "1"), append(want, "and 1,083 more (use -wide)"))
	assert.Subset(t, loggedLines(t, nil, "show", path, "a", "-diff", "1"), append(want, "and 103 more"))
}
