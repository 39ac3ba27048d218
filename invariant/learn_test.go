package invariant_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/invariant"
)

const chipsRule = "`Pot` and `Chips.*` add up to 300"

func bets(t testing.TB, tables *savepoint.Store[Table], games int) {
	for i := range games {
		play(t, tables, fmt.Sprint("game-", i), Bet{1 + i}, Bet{2}, Bet{3 + i%5})
	}
}

func TestLearn_Refuses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	kind := tableKind()
	kind.Unrecorded = true // Its states then need the kind.
	db, tables := openAt(t, path, kind)
	bets(t, tables, 3)
	_, err := invariant.Learn(t.Context(), db, "table", all)
	assert.ErrorIs(t, err, invariant.ErrTooFew)
	assert.ErrorContains(t, err, "too few machines: found 3, but at least 10")
	_, err = invariant.Learn(t.Context(), db, "tabel", all)
	assert.ErrorContains(t, err, `no kind "tabel", only ["table"]`)

	bets(t, tables, 10)
	require.NoError(t, db.Close())
	db, docs := openAt(t, path, document.Kind("doc"))
	_, err = invariant.Learn(t.Context(), db, "table", all)
	assert.ErrorContains(t, err, "register the kind")

	for id := range 10 {
		var events []savepoint.Event[savepoint.Doc]
		for i := range 201 {
			events = append(events, document.Transition{Action: "go", To: fmt.Sprint(id, i)})
		}
		play(t, docs, fmt.Sprint(id), events...)
	}
	_, err = invariant.Learn(t.Context(), db, "doc", all)
	assert.ErrorContains(t, err, "more than 1000 combinations")
}

// TestLearn_UnseenHalf makes each machine in turn the only one that breaks a rule. In half of the
// cases, the rule is first proposed and then dropped.
func TestLearn_UnseenHalf(t *testing.T) {
	dropped := 0
	for odd := range 10 {
		db, docs := open(t, document.Kind("doc"))
		for i := range 10 {
			save(t, docs, fmt.Sprint(i), fmt.Sprintf(`"odd":%t`, i == odd))
		}
		rules := learn(t, db, "doc")
		assert.Empty(t, rules.Rules)
		dropped += rules.Dropped
	}
	assert.Equal(t, 5, dropped)
}

func TestLearn_Evidence(t *testing.T) {
	db, docs := open(t, document.Kind("doc"))
	for i := range 12 {
		save(t, docs, fmt.Sprint(i), `"phase":"a","n":0`, `"phase":"a","n":0`, `"phase":"b","n":3`, `"phase":"b","n":1`, `"phase":"b","n":2`)
	}
	rules := learn(t, db, "doc")
	assert.Equal(t, rules, learn(t, db, "doc"))
	assert.Regexp(t, "{false in 'a', `n` is 0 6 12 outside the condition, '\\d+' at 4: `n` is 1}", fmt.Sprint(rules.Rules))
	assert.Regexp(t, "{false `n` is 0 to 3 6 30 at the limit, '\\d+' at 3: `n` is 3}", fmt.Sprint(rules.Rules))
}

// TestLearn_Cards uses cards that are structs, and hands that are keyed by player name. It lists
// all the rules.
func TestLearn_Cards(t *testing.T) {
	type card struct {
		Suit string
		Rank int
	}
	type cards struct {
		Deck  []card
		Hands map[string][]card
		Left  int
		Drew  string
	}
	db, games := open(t, savepoint.Kind[cards]{Name: "cards"})
	r := rand.New(rand.NewPCG(1, 0))
	for id := range 30 {
		g := cards{Hands: map[string][]card{}}
		for _, i := range r.Perm(6) {
			g.Deck = append(g.Deck, card{[]string{"red", "blue"}[i%2], i / 2})
		}
		for move := range 6 {
			g.Drew = fmt.Sprint("player ", 2*id+move%2)
			g.Hands[g.Drew], g.Deck, g.Left = append(g.Hands[g.Drew], g.Deck[0]), g.Deck[1:], 5-move
			must(games.Save(t.Context(), fmt.Sprint(id), g))
		}
	}
	assert.Equal(t, []string{
		"the length of `Deck` and the length of `Hands.*` add up to 6",
		"`Deck.*.Rank` and `Hands.*.*.Rank` hold 2 of 0, 2 of 1 and 2 of 2",
		"`Deck.*.Suit` and `Hands.*.*.Suit` hold 3 of 'blue' and 3 of 'red'",
		"`Deck.*` and `Hands.*.*` hold no value twice",
		"`Left` equals the length of `Deck`",
		"with '_replaced', `Hands.*` changes in 1 place",
		"`Drew` is among the keys of `Hands`",
		"`Deck.*.Suit` and `Hands.*.*.Suit` are one of 'blue' or 'red'",
		"the length of `Deck` is at most 5",
		"the length of `Hands` is 1 to 2",
		"the length of `Hands.*` is 1 to 3",
		"`Deck.*.Rank` and `Hands.*.*.Rank` are 0 to 2",
		"with '_replaced', the length of `Hands` is 2",
		"`Hands.*` grows only at the end",
		"`Deck` gains no element",
		"the length of `Deck` changes by -1",
		"the length of `Hands` never falls",
	}, texts(learn(t, db, "cards")))
}

type fragile struct{ Chips int }

var fragileFails bool

func (e fragile) Apply(t *Table, m savepoint.Meta) error {
	if fragileFails {
		return errors.New("a new bug")
	}
	return Bet(e).Apply(t, m)
}

func TestLearn_Unreadable(t *testing.T) {
	kind := tableKind()
	kind.Events["fragile"], kind.Unrecorded = fragile{}, true
	db, tables := open(t, kind)
	bets(t, tables, 12)
	play(t, tables, "game-1", fragile{1}, Bet{1}, Bet{1})
	fragileFails = true
	defer func() { fragileFails = false }()
	rules := learn(t, db, "table")
	assert.Contains(t, texts(rules), chipsRule)
	assert.Regexp(t, `note: 1 of the machines cannot be read to the end, such as "game-1".*a new bug`, rules.String())

	play(t, tables, "game-9", Bet{500})
	var got []string
	for v, err := range written("table", chipsRule).Check(t.Context(), db, all) {
		got = append(got, fmt.Sprint(v.ID, " ", err != nil))
	}
	assert.Equal(t, []string{"game-1 true", "game-9 false"}, got)
}

func TestLearn_ManyFields(t *testing.T) {
	db, docs := open(t, document.Kind("doc"))
	for id := range 10 {
		doc := savepoint.Doc{}
		for i := range 410 {
			doc[fmt.Sprintf("f%03d", i)] = true
		}
		must(docs.Save(t.Context(), fmt.Sprint(id), doc))
	}
	assert.Equal(t, []string{`the states have more than 400 paths: 10 are omitted, such as "f400"`}, learn(t, db, "doc").Notes)
}

// anyValue returns a value whose structure is determined by seed, with contents drawn from r.
func anyValue(seed uint64, r *rand.Rand, depth int) any {
	shape := rand.New(rand.NewPCG(seed, 0))
	names := []string{"", "*", "a.b", "`", "'", `"`, `\`, "and", "ö ,\n", "phase", "\xff"}
	odd := []any{nil, math.NaN(), math.Inf(-1), uint64(math.MaxUint64), int64(math.MinInt64), 1e300, 0.1, true, "x", []any{}, map[string]any{}, make([]byte, 2000)}
	form, below := shape.IntN(7+5*min(depth, 1)), shape.Uint64()
	if shape.IntN(4) == 0 && r.IntN(20) == 0 {
		form = 0
	}
	switch form {
	case 0:
		return odd[r.IntN(len(odd))]
	case 1:
		return odd[shape.IntN(len(odd))]
	case 2, 3:
		return r.IntN(3) * shape.IntN(9)
	case 4:
		return names[shape.IntN(len(names)-1)+r.IntN(2)]
	case 5:
		return []byte{1, byte(r.IntN(2))}
	case 6:
		return time.Unix(r.Int64N(2), 0)
	case 7, 8:
		return []any{anyValue(below, r, depth-1), anyValue(below, r, depth-1)}[r.IntN(3):]
	case 9:
		return map[int64]any{r.Int64N(3): anyValue(below, r, depth-1)}
	}
	object := map[string]any{}
	for range 3 + r.IntN(2) {
		object[names[shape.IntN(len(names))]] = anyValue(shape.Uint64(), r, depth-1)
	}
	return object
}

// TestLearn_AnyShape checks that for states of any structure, the learned rules can be saved and
// parsed again, and the states satisfy them.
func TestLearn_AnyShape(t *testing.T) {
	for seed := range long.Seeds(t, long.N(t, 10, 500)) {
		r := rand.New(rand.NewPCG(seed, 1))
		shaped(t, document.Kind("k"), func(i int) savepoint.Doc {
			return savepoint.Doc{"phase": []string{"it's", "b"}[i%3/2], "x": anyValue(seed, r, 3), "y": anyValue(^seed, r, 2)}
		})
	}
	type tuple struct {
		_msgpack struct{} `msgpack:",as_array"`
		A, B     int
	}
	assert.Contains(t, shaped(t, savepoint.Kind[tuple]{Name: "k"}, func(i int) tuple { return tuple{_msgpack: struct{}{}, A: i, B: i + 1} }), "`B` equals `A` plus 1")
	assert.Contains(t, shaped(t, savepoint.Kind[int]{Name: "k"}, func(i int) int { return i }), "`\"\"` changes by 1")
	assert.Contains(t, shaped(t, savepoint.Kind[map[string]int]{Name: "k"}, func(i int) map[string]int { return map[string]int{fmt.Sprint(i): 7} }), "`*` is 7")
	assert.Contains(t, shaped(t, savepoint.Kind[Table]{Name: "k", Strategy: savepoint.SnapshotOnly}, func(i int) Table { return Table{Pot: i, Chips: [3]int{300 - i}} }), chipsRule)
}

func shaped[S any](t *testing.T, k savepoint.Kind[S], state func(int) S) []string {
	db, s := openAt(t, savepoint.Memory, k)
	defer db.Close()
	var states []S
	for i := range 36 {
		states = append(states, state(i))
		must(s.Save(t.Context(), fmt.Sprint(i/3), states[i]))
	}
	rules := learn(t, db, "k")
	require.Empty(t, check(t, rules, db))
	require.NoError(t, must(invariant.Validator(rules, k))(&states[35]))
	return texts(rules)
}

// Keys that are players' names are data, so other players break no rule.
func TestLearn_NamesAsKeys(t *testing.T) {
	type game struct{ Scores map[string]int }
	db, games := open(t, savepoint.Kind[game]{Name: "k"})
	store := func(id, a, b string) {
		for _, actor := range []string{a, b} {
			must(games.Save(t.Context(), id, game{map[string]int{a: 0, b: 0}}, savepoint.By(actor)))
		}
	}
	for i := range 10 {
		store(fmt.Sprint(i), "Bot 1", "Bot 2")
	}
	rules := learn(t, db, "k")
	assert.Contains(t, texts(rules), "`Scores.*` is 0")
	store("people", "Ann", "Bo")
	assert.Empty(t, check(t, rules, db))
}

// The treasury depends on the seats, and so does the deck. Its rule names the cause.
func TestLearn_PlainestEquation(t *testing.T) {
	db, docs := open(t, document.Kind("doc"))
	for i := range 30 {
		seats := 2 + i%5
		save(t, docs, fmt.Sprint(i), fmt.Sprintf(`"deck":%d,"seats":%d,"treasury":%d`, 52-2*seats, seats, 100*seats))
	}
	rules := learn(t, db, "doc")
	assert.Equal(t, []string{"`treasury` equals 100 times `seats`"}, core(rules))
	assert.NotContains(t, rules.String(), "times `deck`")
}
