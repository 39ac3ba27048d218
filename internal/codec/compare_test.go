package codec_test

import (
	"encoding"
	"math"
	"math/big"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// private holds a value where reflection may not call its methods.
type private[T any] struct{ v T }

func differenceOf[T any](a, b T) (string, bool) {
	return codec.FirstDifference(reflect.ValueOf(&a).Elem(), reflect.ValueOf(&b).Elem())
}

func assertNoDifference[T any](t *testing.T, a, b T) {
	t.Helper()
	path, differs := differenceOf(a, b)
	assert.False(t, differs, "%T differs at %q", a, path)
	path, differs = differenceOf(private[map[int]T]{map[int]T{1: a}}, private[map[int]T]{map[int]T{1: b}})
	assert.False(t, differs, "%T in an unexported map differs at %q", a, path)
}

func assertDifference[T any](t *testing.T, a, b T, want string) {
	t.Helper()
	path, differs := differenceOf(a, b)
	assert.True(t, differs, "%T", a)
	assert.Equal(t, want, path)
}

// roundTripOf encodes and decodes v with its own binary or text methods, and returns the result.
func roundTripOf[T any](t *testing.T, v *T) *T {
	t.Helper()
	back := new(T)
	if m, ok := any(v).(encoding.BinaryMarshaler); ok {
		b, err := m.MarshalBinary()
		require.NoError(t, err)
		require.NoError(t, any(back).(encoding.BinaryUnmarshaler).UnmarshalBinary(b))
		return back
	}
	b, err := any(v).(encoding.TextMarshaler).MarshalText()
	require.NoError(t, err)
	require.NoError(t, any(back).(encoding.TextUnmarshaler).UnmarshalText(b))
	return back
}

func assertSurvives[T any](t *testing.T, v *T) {
	t.Helper()
	assertNoDifference(t, v, roundTripOf(t, v))
}

func TestFirstDifference_StandardTypesSurvive(t *testing.T) {
	assertSurvives(t, new(big.Int).Sub(big.NewInt(7), big.NewInt(7)))
	assertSurvives(t, new(big.Int).Lsh(big.NewInt(-3), 200))
	assertSurvives(t, new(big.Rat))
	assertSurvives(t, big.NewRat(6, 3))
	assertSurvives(t, big.NewFloat(1.5))
	assertSurvives(t, new(netip.MustParseAddr("fe80::1%eth0")))
	assertSurvives(t, new(netip.MustParsePrefix("192.0.2.0/24")))
	assertSurvives(t, &net.IP{192, 0, 2, 1})
	assertSurvives(t, &url.URL{Scheme: "https", Host: "example.com", Path: "a b", User: url.User("ann")})
	assertSurvives(t, new(time.Now().In(time.FixedZone("east", 3600))))
	assertSurvives(t, rand.NewPCG(1, 2))
	re := regexp.MustCompile(`^a+(b|c)$`)
	re.MatchString("aab")
	assertSurvives(t, re)
	chacha := rand.NewChaCha8([32]byte{1})
	for range 100 {
		chacha.Uint64()
		chacha.Read(make([]byte, 3))
		assertSurvives(t, chacha)
	}
}

type orderedCard struct{ rank, suit int }

func (c orderedCard) Cmp(d orderedCard) int { return c.rank - d.rank }

type fraction struct{ n, d int }

func (f *fraction) Equals(other any) bool { g := other.(*fraction); return f.n*g.d == g.n*f.d }

type stamped struct {
	time.Time
	n int
}

type namedFraction struct {
	fraction
	name string
}

type panicky struct{ n int }

func (panicky) Equal(panicky) bool { panic("not comparable") }

func TestFirstDifference_FindsLosses(t *testing.T) {
	type hand struct {
		Shown  []orderedCard
		hidden []orderedCard
		memory map[string]int
	}
	assertDifference(t, hand{Shown: []orderedCard{{}, {7, 1}}}, hand{Shown: []orderedCard{{}, {7, 0}}}, ".Shown[1].suit")
	assertDifference(t, hand{hidden: []orderedCard{{}}}, hand{}, ".hidden")
	assertDifference(t, hand{memory: map[string]int{"a": 1, "b": 2, "c": 3}},
		hand{memory: map[string]int{"a": 1, "b": 0, "d": 3}}, `.memory[...]`)
	assertDifference(t, private[*int]{new(0)}, private[*int]{}, ".v")
	assertDifference(t, private[any]{1}, private[any]{1.0}, ".v")
	assertDifference(t, private[any]{1}, private[any]{}, ".v")
	assertDifference(t, [3]byte{1, 2, 3}, [3]byte{1, 2, 4}, "[2]")
	assertDifference(t, stamped{n: 1}, stamped{}, ".n")
	assertDifference(t, namedFraction{fraction{1, 2}, "half"}, namedFraction{fraction: fraction{1, 2}}, ".name")
	assertDifference(t, panicky{1}, panicky{2}, ".n")
	assertDifference(t, private[time.Time]{time.Unix(1, 5)}, private[time.Time]{time.Unix(1, 0)}, ".v")
	assertDifference(t, map[*int]int{new(1): 1}, map[*int]int{new(2): 1}, "[...]")
	assertDifference(t, rand.NewChaCha8([32]byte{1}), rand.NewChaCha8([32]byte{2}), "")
	posix := regexp.MustCompilePOSIX("a|ab")
	assertDifference(t, posix, roundTripOf(t, posix), "")
	var filled sync.Map
	filled.Store("a", 1)
	assertDifference(t, &filled, new(sync.Map), "")
}

func TestFirstDifference_IgnoresWhatIsNotData(t *testing.T) {
	type board struct {
		mu         sync.Mutex
		onMove     func()
		done       chan int
		timer      *time.Timer
		cachedSum  int
		movesCache []int
		index      map[int]int
		Derived    int `msgpack:"-"`
		cells      []float64
		taken      []int
	}
	a := &board{onMove: func() {}, done: make(chan int), timer: new(time.Timer), cachedSum: 1,
		movesCache: []int{1}, Derived: 1, cells: []float64{math.NaN()}, taken: []int{}}
	a.mu.Lock()
	defer a.mu.Unlock()
	assertNoDifference(t, a, &board{index: map[int]int{1: 1}, cells: []float64{math.NaN()}})
	assertNoDifference(t, []fraction{{1, 2}, {1, 3}}, []fraction{{2, 4}, {1, 3}})
	assertNoDifference(t, map[*int]int{new(1): 1, new(2): 2}, map[*int]int{new(2): 2, new(1): 1})
	assertDifference(t, []fraction{{1, 2}, {1, 3}}, []fraction{{2, 4}, {1, 4}}, "[1].d")
}

func TestFirstDifference_Cycles(t *testing.T) {
	type node struct {
		next, prev *node
		all        []any
		n          int
	}
	ring := func(size, last int) *node {
		nodes := make([]node, size)
		for i := range nodes {
			nodes[i].next, nodes[i].prev = &nodes[(i+1)%size], &nodes[(i+size-1)%size]
		}
		nodes[size-1].n = last
		nodes[0].all = []any{nil, map[string]any{}}
		nodes[0].all[0], nodes[0].all[1].(map[string]any)["all"] = nodes[0].all, nodes[0].all
		return &nodes[0]
	}
	assertNoDifference(t, ring(10_000, 1), ring(10_000, 1))
	path, differs := differenceOf(ring(10_000, 1), ring(10_000, 2))
	assert.True(t, differs)
	assert.Regexp(t, `^(\.next){31}\.\.\.n$`, path)
}

func BenchmarkFirstDifference(b *testing.B) {
	x, y := reflect.ValueOf(big.NewInt(1<<40)).Elem(), reflect.ValueOf(big.NewInt(1<<40)).Elem()
	for b.Loop() {
		codec.FirstDifference(x, y)
	}
}
