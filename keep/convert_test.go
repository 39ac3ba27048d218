//go:build slow

package keep_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// A ladder stands for a library's tree: it needs a function, and its own address.
type ladder struct {
	self    *ladder
	better  func(a, b *rival) bool
	entries []*rival
}

type rival struct {
	name   string
	rating rating
	on     *ladder
}

// A rating is converted too, so a ladder can be rebuilt only after its rivals' ratings.
type rating struct{ get func() int }

func rated(n int) rating { return rating{func() int { return n }} }

func newLadder(rivals ...*rival) *ladder {
	l := &ladder{better: func(a, b *rival) bool { return a.rating.get() > b.rating.get() }}
	l.self = l
	for _, r := range rivals {
		i := slices.IndexFunc(l.entries, func(e *rival) bool { return l.better(r, e) })
		l.entries = slices.Insert(l.entries, (i+len(l.entries)+1)%(len(l.entries)+1), r)
	}
	return l
}

// A bracket contains brackets.
type bracket struct{ depth int }

type plainBracket struct{ inner *bracket }

type (
	trump  interface{ suit() string }
	hearts struct{ _ func() }
	step   func() string
	tagged struct{ r rating }
)

func (*hearts) suit() string { return "hearts" }

func init() { savepoint.RegisterType("tagged", tagged{}) }

type league struct {
	all, same *ladder
	boxed     any
	byName    map[string]*ladder
	byLadder  map[*ladder]int
	copied    ladder
	none      *ladder
	rivals    []*rival
	ratings   map[string]rating
	nested    map[int]any
	shared    sync.Map
	deep      *bracket
	shallow   *bracket
	trumps    [2]trump
	next      step
	deck      chan int
}

func leagueKind(conversions *int) keep.Kind[league] {
	inner := map[*bracket]*bracket{}
	return keep.Kind[league]{Conversions: []keep.Conversion{
		keep.Convert(func(l *ladder) ([]*rival, error) {
			*conversions++
			return slices.Clone(l.entries), nil
		}, func(rivals []*rival) (*ladder, error) { return newLadder(rivals...), nil }),
		keep.Convert(func(r rating) (int, error) {
			if r.get == nil {
				return 0, errors.New("it is unrated")
			}
			return r.get(), nil
		}, func(n int) (rating, error) {
			if n < 0 {
				return rating{}, errors.New("it is negative")
			}
			return rated(n), nil
		}),
		keep.Convert(func(b *bracket) (*plainBracket, error) {
			if b.depth > 0 && inner[b] == nil {
				inner[b] = &bracket{b.depth - 1}
			}
			return &plainBracket{inner[b]}, nil
		}, func(p *plainBracket) (*bracket, error) {
			if p.inner == nil {
				return &bracket{}, nil
			}
			return &bracket{p.inner.depth + 1}, nil
		}),
		keep.Convert(func(t trump) (string, error) { return t.suit(), nil }, func(string) (trump, error) { return new(hearts), nil }),
		keep.Convert(func(s step) (string, error) { return s(), nil }, func(name string) (step, error) { return func() string { return name }, nil }),
		keep.Convert(func(c chan int) (int, error) { return cap(c), nil }, func(n int) (chan int, error) { return make(chan int, n), nil }),
	}}
}

func newLeague() *league {
	ann, bob := &rival{name: "ann", rating: rated(1)}, &rival{name: "bob", rating: rated(2)}
	l, card := newLadder(ann, bob), new(hearts)
	ann.on = l
	g := &league{all: l, same: l, boxed: l, byName: map[string]*ladder{"$all": l, "other": newLadder(bob)}, byLadder: map[*ladder]int{l: 1, newLadder(ann): 2},
		copied: *newLadder(ann), rivals: []*rival{ann, bob}, ratings: map[string]rating{"cy": rated(3)}, nested: map[int]any{1: tagged{rated(4)}, 2: rated(5)},
		deep: &bracket{70}, shallow: &bracket{2}, trumps: [2]trump{card, card}, next: func() string { return "deal" }, deck: make(chan int, 7)}
	g.shared.Store("l", l)
	return g
}

func assertLeague(t *testing.T, g *league) {
	t.Helper()
	l := g.all
	require.Equal(t, []string{"bob", "ann"}, []string{l.entries[0].name, l.entries[1].name})
	inMap, _ := g.shared.Load("l")
	for _, other := range []any{l.self, g.same, g.boxed, g.byName["$all"], g.rivals[0].on, inMap} {
		assert.Same(t, l, other)
	}
	assert.Same(t, g.rivals[0], l.entries[1])
	assert.Same(t, g.rivals[1], g.byName["other"].entries[0])
	assert.Same(t, g.rivals[0], g.copied.entries[0])
	assert.Same(t, g.trumps[0], g.trumps[1])
	assert.Nil(t, g.none)
	assert.Equal(t, "1 2 3 4 5 70 2 deal 7", fmt.Sprint(g.byLadder[l], len(g.byLadder), g.ratings["cy"].get(), g.nested[1].(tagged).r.get(), g.nested[2].(rating).get(),
		g.deep.depth, g.shallow.depth, " "+g.next()+" ", cap(g.deck)))
}

func TestConvert_AppliesEverywhereAndKeepsSharing(t *testing.T) {
	conversions := 0
	s, g := inMemory(t, leagueKind(&conversions)), newLeague()
	g.deep.depth = 10
	save(t, s, "g", g)
	assert.Equal(t, 4, conversions, "each ladder is converted once")
	assert.EqualValues(t, 1, save(t, s, "g", g).Seq, "nothing has changed")
	assert.EqualValues(t, 1, save(t, s, "g", load(t, s, "g")).Seq, "a load changes nothing")

	g = newLeague()
	save(t, s, "h", g)
	assertLeague(t, load(t, s, "h"))
	g.all, g.rivals[0].rating = nil, rated(9)
	must(s.Reload(t.Context(), "h", g))
	assertLeague(t, g)
	assert.NotContains(t, fmt.Sprint(s.Skipped()), "league.")
}

func TestConvert_Errors(t *testing.T) {
	s, g := inMemory(t, leagueKind(new(int))), newLeague()
	g.ratings["di"] = rating{}
	_, err := s.Save(t.Context(), "g", g)
	assert.ErrorIs(t, err, savepoint.ErrBadEvent)
	assert.ErrorContains(t, err, `league.ratings[...] cannot be converted to a int: it is unrated`)

	g.ratings["di"] = rating{func() int { panic("no rating") }}
	_, err = s.Save(t.Context(), "g", g)
	assert.ErrorContains(t, err, `league.ratings[...] caused a panic: no rating`)

	g.ratings["di"] = rated(-1)
	save(t, s, "g", g)
	_, err = s.Load(t.Context(), "g")
	assert.ErrorContains(t, err, `league.ratings[...] cannot be converted back to a keep_test.rating: it is negative`)

	g = newLeague()
	g.none = &g.copied
	_, err = s.Save(t.Context(), "g", g)
	assert.ErrorContains(t, err, "both by value and through a pointer")

	same := func(r rating) (rating, error) { return r, nil }
	k := leagueKind(new(int))
	k.Conversions = append(k.Conversions, k.Conversions[0], keep.Conversion{}, keep.Convert(func(int) (rating, error) { return rating{}, nil }, func(rating) (int, error) { return 0, nil }))
	assert.Equal(t, []string{
		"Conversions[6] converts *keep_test.ladder again: list each type once",
		"Conversions[7] lacks its functions: create it with keep.Convert, and pass two functions",
		"Conversions[8] converts int, which is stored as it is: declare a type of your own for the values to convert",
	}, problems(t, open(t, savepoint.Memory, nil), k))
	assert.Contains(t, problems(t, open(t, savepoint.Memory, nil), keep.Kind[rival]{Conversions: []keep.Conversion{keep.Convert(same, same)}})[0], "to itself")
}

type suit string

func (s suit) suit() string { return string(s) }

func TestConvert_Keys(t *testing.T) {
	type square struct{ x, y byte }
	type game struct {
		board   map[square]int
		tricks  map[trump]int
		handles map[uintptr]int
	}
	k := keep.Kind[game]{Conversions: []keep.Conversion{
		keep.Convert(func(s square) ([]byte, error) { return []byte{s.x, s.y}, nil }, func(b []byte) (square, error) { return square{b[0], b[1]}, nil }),
		keep.Convert(func(t trump) (string, error) { return t.suit(), nil }, func(s string) (trump, error) { return suit(s), nil }),
		keep.Convert(func(h uintptr) (uint64, error) { return uint64(h), nil }, func(n uint64) (uintptr, error) { return uintptr(n), nil }),
	}}
	g := &game{map[square]int{{1, 2}: 3, {2, 1}: 4}, map[trump]int{suit("clubs"): 1, suit("spades"): 2}, map[uintptr]int{5: 6}}
	assert.Equal(t, g, roundTrip(t, k, g))
}

// The members of a club point back to the association, which cannot be rebuilt without the club.
func TestConvert_NestedWithABackPointer(t *testing.T) {
	type club struct{ members []any }
	type association struct{ first *club }
	type game struct{ all *association }
	k := keep.Kind[game]{Conversions: []keep.Conversion{
		keep.Convert(func(a *association) ([]*club, error) { return []*club{a.first}, nil }, func(c []*club) (*association, error) { return &association{c[0]}, nil }),
		keep.Convert(func(c *club) ([]any, error) { return c.members, nil }, func(m []any) (*club, error) { return &club{slices.Clone(m)}, nil }),
	}}
	g := &game{new(association)}
	g.all.first = &club{[]any{&fellow{g.all}}}
	s := inMemory(t, k)
	save(t, s, "g", g)
	g = load(t, s, "g")
	require.NotNil(t, g.all.first)
	assert.Same(t, g.all, g.all.first.members[0].(*fellow).of)
}

type fellow struct{ of any }

func init() { savepoint.RegisterType("fellow", &fellow{}) }
