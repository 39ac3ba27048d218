package invariant_test

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/stored"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/invariant"
)

// botGame returns the events of a game of bots, each with the state after it. If the seed is odd,
// one bot joins as a person, so that the fields for people are used.
func botGame(seed uint64) iter.Seq2[game.Event, *game.Game] {
	return func(yield func(game.Event, *game.Game) bool) {
		g, r := game.New(), rand.New(rand.NewPCG(seed, 0))
		for e := game.Next(&g, r); e != nil; e = game.Next(&g, r) {
			if j, ok := e.(game.Joined); ok {
				if j.Name = fmt.Sprint("player ", r.Uint32()); seed%8 == uint64(2*j.Seat+1) {
					j.Key = fmt.Sprint("key ", r.Uint32())
				}
				e = j
			}
			if must(e, e.Apply(&g)); !yield(e, &g) {
				return
			}
		}
	}
}

func botGames(t testing.TB, from uint64, n int) *savepoint.DB {
	db, games := open(t, stored.Kind())
	for seed := from; seed < from+uint64(n); seed++ {
		var events []savepoint.Event[game.Game]
		for e := range botGame(seed) {
			events = append(events, stored.Event(e))
		}
		play(t, games, fmt.Sprint("game-", seed), events...)
	}
	return db
}

// TestLiapTui learns from 1,000 games, and evaluates on others.
func TestLiapTui(t *testing.T) {
	n := long.N(t, 12, 1000)
	rules := learn(t, botGames(t, 0, n), "liaptui")
	t.Log(rules)
	t.Run("stated", func(t *testing.T) {
		for _, fact := range []string{
			"the length of `Players` is 4",
			"in 'declaration', 'game_over', 'round_start', 'scoring', 'turn' or 'turn_results', the length of `Players.*.Hand`, the length of `Players.*.Taken` and the length of `Plays.*.Pieces` add up to 32",
			"in 'declaration', 'game_over', 'round_start', 'scoring', 'turn' or 'turn_results', `Players.*.Hand.*`, `Players.*.Taken.*` and `Plays.*.Pieces.*` hold " +
				"5 of 1, 5 of 2, 2 of 3, 2 of 4, 2 of 5, 2 of 6, 2 of 7, 2 of 8, 2 of 9, 2 of 10, 2 of 11, 2 of 12, 1 of 13 and 1 of 14",
			"with 'dealt', the length of `Players.*.Hand` is 8",
			"the length of `Players.*.Taken` equals 4 times `Players.*.Piles`",
			"in 'declaration' or 'turn', `ToMove` is 0 to 3",
			"the sum of `Players.*.Points` equals `Players.*.Score`",
			"`Winners`, `Players.*.Points` and `Players.*.Score` change only with 'round_scored'",
			"with 'redeal_asked', `Multiplier` changes by 1",
			"coming from 'scoring', the phase is one of 'game_over' or 'preparation'",
		} {
			assert.Contains(t, texts(rules), fact)
		}
		if n == 1000 { // few games reach this limit
			assert.Contains(t, texts(rules), "`Players.*.Zeros` is 0 to 2")
		}
		assert.Less(t, len(rules.Rules), 100)
	})
	t.Run("core", func(t *testing.T) {
		first := core(rules)
		assert.Equal(t, first, texts(rules)[:len(first)])
		assert.LessOrEqual(t, len(first), 12)
		for _, part := range []string{"add up to 32", "hold 5 of 1, 5 of 2", "equals `Players.*.Score`", "change only with 'round_scored'"} {
			assert.Contains(t, strings.Join(first, "\n"), part)
		}
	})
	t.Run("false alarms", func(t *testing.T) {
		if n < 1000 {
			t.Skip("the figure needs 1,000 games")
		}
		for rule, games := range alarms(t, rules, botGames(t, 30_000, n)) {
			assert.LessOrEqual(t, games, 1, rule)
		}
	})
	t.Run("plain corruptions", func(t *testing.T) { plant(t, rules, plain, nil) })
	t.Run("subtle corruptions", func(t *testing.T) {
		long.Skip(t, "rules about people take more games")
		plant(t, rules, subtle, (*game.Game).Validate)
	})
}

// TestLiapTui_FewGames measures false alarms as a function of the number of games learned from.
// Rules that raise many must come with a warning.
func TestLiapTui_FewGames(t *testing.T) {
	long.Skip(t, "it plays hundreds of games")
	const further = 500
	fresh := botGames(t, 30_000, further)
	for _, n := range []int{10, 100, 300} {
		rules, broken := learn(t, botGames(t, 0, n), "liaptui"), map[string]bool{}
		for _, v := range check(t, rules, fresh) {
			broken[v.ID] = true
		}
		t.Logf("%d games: %d rules, %d core; false alarms in %d of %d games; warning: %q", n, len(rules.Rules), len(core(rules)), len(broken), further, rules.Warning)
		if len(broken) > further/50 {
			assert.NotEmpty(t, rules.Warning, n)
		}
	}
}

// leadsTo is an event with the name of E and an arbitrary effect.
type leadsTo[E game.Event] struct{ State game.Game }

func (e leadsTo[E]) Apply(g *game.Game, _ savepoint.Meta) error { *g = e.State; return nil }

func (leadsTo[E]) with(g game.Game) savepoint.Event[game.Game] { return leadsTo[E]{g} }

var anyEffect = map[string]interface {
	with(game.Game) savepoint.Event[game.Game]
}{
	"dealt": leadsTo[game.Dealt]{}, "round_started": leadsTo[game.RoundStarted]{}, "declared": leadsTo[game.Declared]{},
	"played": leadsTo[game.Played]{}, "turn_scored": leadsTo[game.TurnScored]{}, "round_scored": leadsTo[game.RoundScored]{},
}

// plant stores the move at which each corruption occurs. A corruption counts as detected if that
// move violates a rule that the correct move satisfies.
func plant(t *testing.T, rules *invariant.Rules, corruptions []corruption, validate func(*game.Game) error) {
	kind := stored.Kind()
	kind.Validate, kind.Legal = validate, nil
	for name, e := range anyEffect {
		kind.Events[name] = e.with(game.Game{})
	}
	db, games := open(t, kind)
	require.Len(t, corruptions, 20)
	for i, c := range corruptions {
		broken := func(id string, before, after game.Game) map[string]string {
			must(games.Save(t.Context(), id, before))
			play(t, games, id, anyEffect[c.event].with(after))
			found := map[string]string{}
			for v, err := range rules.Check(t.Context(), db, savepoint.ListOptions{Prefix: id}) {
				found[must(v, err).Rule] = v.Found
			}
			return found
		}
		before, right, wrong := c.strike(t, uint64(20_001+2*i))
		found := broken(fmt.Sprint(i, " wrong"), before, wrong)
		for rule := range broken(fmt.Sprint(i, " right"), before, right) {
			delete(found, rule)
		}
		assert.NotEmpty(t, found, c.name)
	}
}

func (c corruption) strike(t *testing.T, seed uint64) (before, right, wrong game.Game) {
	for try := range uint64(10) {
		var past history
		for e, g := range botGame(seed + 100*try) {
			if wrong := g.Clone(); len(past) > 0 && past[len(past)-1].Round >= 3 && game.Name(e) == c.event {
				if c.do(&wrong, past); !reflect.DeepEqual(wrong, *g) {
					return *past.ago(1), *g, wrong
				}
			}
			past = append(past, g.Clone())
		}
	}
	require.FailNow(t, "it changes nothing", c.name)
	return
}

// BenchmarkLearn reads a million states with SAVEPOINT_LONG=1.
func BenchmarkLearn(b *testing.B) {
	db := botGames(b, 0, long.N(b, 20, 2020))
	var rules *invariant.Rules
	for b.Loop() {
		rules = learn(b, db, "liaptui")
	}
	b.ReportMetric(float64(rules.States), "states/op")
}
