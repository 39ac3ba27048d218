//go:build slow

//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"bytes"
	"container/list"
	"container/ring"
	"context"
	"encoding/json"
	"fmt"
	"image"
	"io"
	"log/slog"
	"math"
	"math/big"
	"math/rand"
	randv2 "math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
)

// hiddenCard has text methods for clients, which must not see the rank of a card that is face down.
type hiddenCard struct{ rank int }

func (hiddenCard) MarshalText() ([]byte, error) { return []byte("?"), nil }
func (*hiddenCard) UnmarshalText([]byte) error  { return nil }

func TestTypes_ComeBackEqual(t *testing.T) {
	type point struct{ x, y int }
	type suit uint8
	type stamp time.Time
	type embedded struct {
		*point
		image.Rectangle
	}
	// The cases share one game type, because each instantiation of Store is slow to compile.
	type values struct {
		ints      []int64
		uints     []uint64
		floats    []float32
		strings   [][]string
		bytes     [][]byte
		array     [2][3]suit
		byString  []map[string]int
		byInt     map[int8]bool
		byUint    map[uint64]struct{}
		byStruct  map[point]string
		byArray   map[[2]int]int
		byFloat   map[float64]bool
		byAddress map[netip.Addr]int
		byAny     map[any]int
		pointers  []**int
		slices    []*[]int
		embedded  []embedded
		effects   []effect
		document  map[string]any
		card      hiddenCard
		stamp     stamp
		times     []time.Time
		bigInt    *big.Int
		raw       json.RawMessage
		ips       []net.IP
		url       *url.URL
		buffer    *bytes.Buffer
		empty     *struct{}
	}
	// same checks that a game with one field set is deeply equal after it is saved and loaded.
	same := func(v values) {
		t.Helper()
		for field, value := range reflect.ValueOf(v).Fields() {
			if !value.IsZero() {
				t.Run(field.Type.String(), func(t *testing.T) {
					assert.Equal(t, &v, roundTrip(t, keep.Kind[values]{}, new(v)))
				})
				return
			}
		}
		t.Error("the case sets no field")
	}
	berlin := must(time.LoadLocation("Europe/Berlin"))
	same(values{ints: []int64{0, -33, 200, math.MinInt64, math.MaxInt64}})
	same(values{uints: []uint64{math.MaxUint64}})
	same(values{floats: []float32{0.1, math.MaxFloat32, float32(math.Inf(-1))}})
	same(values{strings: [][]string{nil, {}, {"", "\xff", "$ref"}}})
	same(values{bytes: [][]byte{nil, {}, {1}}})
	same(values{array: [2][3]suit{{1, 2, 255}}})
	same(values{byString: []map[string]int{nil, {}, {"$id": 1, "$$": 2, "$set": 3, "": 4}}})
	same(values{byInt: map[int8]bool{-1: true, 1: false}})
	same(values{byUint: map[uint64]struct{}{0: {}, math.MaxUint64: {}}})
	same(values{byStruct: map[point]string{{1, 2}: "a", {-1, 2}: "b"}})
	same(values{byArray: map[[2]int]int{{1, 2}: 3}})
	same(values{byFloat: map[float64]bool{0.5: true}})
	same(values{byAddress: map[netip.Addr]int{netip.MustParseAddr("192.0.2.1"): 1, netip.MustParseAddr("2001:db8::1"): 2}})
	same(values{byAny: map[any]int{1: 1, "1": 2, bolt{1}: 3, nil: 4, int8(1): 5}})
	same(values{pointers: []**int{nil, new(*int), new(new(3))}})
	same(values{slices: []*[]int{new([]int), {1}}})
	same(values{embedded: []embedded{{}, {&point{1, 2}, image.Rect(1, 2, 3, 4)}}})
	same(values{effects: []effect{nil, bolt{3}, &heal{}, (*heal)(nil), sum{bolt{1}, bolt{2}}}})
	same(values{document: map[string]any{"hp": 10, "f": 1.0, "n": int64(3), "l": []any{true, "x"}, "d": time.Second, "m": map[string]any{"$type": "bolt"}}})
	same(values{card: hiddenCard{7}})
	same(values{stamp: stamp(time.Unix(5, 6).UTC())})
	same(values{times: []time.Time{{}, time.Unix(1<<40, 1).UTC(), time.Unix(1e9, 5), time.Unix(1e9, 0).In(berlin), time.Unix(-4e9, 0).In(berlin),
		time.Unix(1e9, 0).In(time.FixedZone("", -3600)), time.Unix(1e9, 0).In(time.FixedZone("CET", 1)),
		time.Unix(0, 0).In(time.FixedZone("CET", 3600)), time.Unix(0, 0).In(time.FixedZone("Local", 3600)), time.Unix(0, 0).In(must(time.LoadLocation("CET")))}})
	same(values{bigInt: big.NewInt(math.MinInt64)})
	same(values{raw: json.RawMessage(`{"a": 1}`)})
	same(values{ips: []net.IP{nil, net.ParseIP("192.0.2.1"), net.ParseIP("192.0.2.1").To4()}})
	same(values{url: must(url.Parse("https://ann:pw@example.com/a%2Fb?x=1"))})
	same(values{buffer: bytes.NewBufferString("text")})
	same(values{empty: &struct{}{}})
}

func TestTypes_OfTheStandardLibrary(t *testing.T) {
	type game struct {
		dice    *rand.Rand
		dice2   *randv2.Rand
		queue   list.List
		current *list.Element
		seats   *ring.Ring
		count   atomic.Int64
		over    atomic.Bool
		leader  atomic.Pointer[Player]
		note    atomic.Value
		players sync.Map
		word    *regexp.Regexp
		odds    *big.Rat
		nan     float64
	}
	g := &game{dice: rand.New(rand.NewSource(1)), dice2: randv2.New(randv2.NewPCG(1, 2)), seats: ring.New(3),
		word: regexp.MustCompile("a+"), odds: big.NewRat(1, 3), nan: math.NaN()}
	for i := range 500 {
		g.current = g.queue.PushBack(i)
	}
	g.dice.Int()
	g.seats.Next().Value = "bob"
	g.count.Store(-5)
	g.over.Store(true)
	g.leader.Store(&Player{name: "ann"})
	g.note.Store("hello")
	g.players.Store("ann", 1)

	got := roundTrip(t, keep.Kind[game]{}, g)
	assert.Equal(t, g.dice.Perm(9), got.dice.Perm(9))
	assert.Equal(t, g.dice2.Perm(9), got.dice2.Perm(9))
	assert.Equal(t, 499, got.queue.Remove(got.current))
	assert.Equal(t, 498, got.queue.Back().Value)
	assert.Equal(t, "bob", got.seats.Move(4).Value)
	ann, _ := got.players.Load("ann")
	assert.Equal(t, []any{int64(-5), true, "ann", "hello", 1}, []any{got.count.Load(), got.over.Load(), got.leader.Load().name, got.note.Load(), ann})
	assert.Equal(t, "a+ 1/3 NaN", fmt.Sprint(got.word, got.odds, got.nan))
}

func TestTypes_SharedMemory(t *testing.T) {
	type game struct {
		black, white  Player
		current       *Player
		deck, hand    []int
		score         *int
		rules, ruleOf map[string]int
	}
	g := &game{deck: []int{1, 2, 3, 4}, rules: map[string]int{}}
	g.current, g.score, g.hand, g.ruleOf = &g.white, &g.black.score, g.deck[1:3], g.rules
	got := roundTrip(t, keep.Kind[game]{}, g)
	assert.Same(t, &got.white, got.current)
	assert.Same(t, &got.black.score, got.score)
	assert.Same(t, &got.deck[1], &got.hand[0])
	got.rules["ante"] = 5
	assert.Equal(t, 5, got.ruleOf["ante"])
}

func TestTypes_Skipped(t *testing.T) {
	type game struct {
		sync.RWMutex
		lock    *sync.Mutex
		done    chan struct{}
		onEnd   func()
		timer   *time.Timer
		ctx     context.Context
		log     *slog.Logger
		conn    *net.TCPConn
		out     io.Writer
		conns   map[string]net.Conn
		viewers map[net.Conn]bool
		cache   map[int]int `keep:"-"`
		token   string
		kept    int
	}
	k := keep.Kind[game]{Skip: []string{"game.token"}, Attach: func(id string, g *game) { g.done, g.token = make(chan struct{}), id }}
	assert.Equal(t, []string{
		"game.RWMutex (lock)", `game.cache (tagged keep:"-")`, "game.conn (connection)", "game.conns (connection)", "game.ctx (context)",
		"game.done (channel)", "game.log (logger)", "game.onEnd (function)", "game.out (connection)",
		"game.timer (timer)", "game.token (listed in Skip)", "game.viewers (connection)",
	}, inMemory(t, k).Skipped())

	g := &game{ctx: t.Context(), log: slog.Default(), cache: map[int]int{1: 1}, token: "secret", kept: 1, onEnd: func() {}, timer: new(time.Timer), conn: new(net.TCPConn), out: io.Discard}
	g.Lock()
	s := inMemory(t, k)
	save(t, s, "g", g)
	got := load(t, s, "g")
	assert.Equal(t, &game{lock: new(sync.Mutex), done: got.done, conns: map[string]net.Conn{}, viewers: map[net.Conn]bool{}, cache: map[int]int{}, token: "g", kept: 1}, got)
	assert.NotNil(t, got.done)
}

type hall struct {
	tables map[string]*seated
	out    *tabwriter.Writer
}

type seated struct {
	hall   *hall
	effect effect
	prices map[string]int
}

func TestTypes_External(t *testing.T) {
	h, spell, prices := new(hall), new(heal), map[string]int{"tea": 1}
	k := keep.Kind[seated]{External: map[string]any{"hall": h, "spell": spell, "prices": prices}}
	got := roundTrip(t, k, &seated{h, spell, prices})
	assert.Same(t, h, got.hall)
	assert.Same(t, spell, got.effect)
	prices["tea"] = 2
	assert.Equal(t, 2, got.prices["tea"])

	_, err := inMemory(t, k).Save(t.Context(), "g", &seated{hall: &hall{out: new(tabwriter.Writer), tables: map[string]*seated{}}})
	assert.ErrorContains(t, err, "seated.hall leads to hall.tables, which holds other games that would be stored with this one: name this value in Kind.External too")
}

func TestRegister_NamesEachProblemAndAWayOutThatWorks(t *testing.T) {
	type game struct {
		out    *tabwriter.Writer
		z      complex128
		err    error
		byConn map[net.Conn]*Player
	}
	db := open(t, savepoint.Memory, nil)
	assert.Equal(t, []string{
		`Skip lists "game.tokn", which is not a field reachable from the game: write it as "Type.field", or move it to Without if the field was removed`,
		`game.byConn is a map with a connection as its key, so its values cannot be restored: list "game.byConn" in Kind.Skip and refill it in Kind.Attach, or use a different key`,
		`game.err has the interface type error, and no type that implements it is registered: call savepoint.RegisterType for each type that it can hold, or list "game.err" in Kind.Skip`,
		`game.out is a tabwriter.Writer, whose unexported fields belong to another module: convert the tabwriter.Writer to a plain type with keep.Convert in Kind.Conversions; to omit the field, list "game.out" in Kind.Skip`,
		`game.z is a complex128, which cannot be stored: convert the complex128 to a plain type with keep.Convert in Kind.Conversions; to omit the field, list "game.z" in Kind.Skip`,
	}, problems(t, db, keep.Kind[game]{Skip: []string{"game.tokn"}}))
	got := roundTrip(t, keep.Kind[game]{Skip: []string{"game.byConn", "game.err", "game.z"}, Packages: []string{"text/tabwriter"}},
		&game{out: new(tabwriter.Writer), z: 1i, err: io.EOF, byConn: nil})
	assert.NotNil(t, got.out)

	assert.Contains(t, problems(t, db, keep.Kind[seated]{})[0], "seated.hall leads to hall.tables, which holds other games")
	assert.Equal(t, `Skip lists "keep_test.Player.Name": write "Player.name"`, problems(t, db, keep.Kind[Table]{Skip: []string{"keep_test.Player.Name"}})[0])
	assert.Regexp(t, `^Error.Err, through holder.v, has the interface type error, .* or list "holder.v" in Kind.Skip$`, problems(t, db, keep.Kind[holder[url.Error]]{})[0])
	assert.Contains(t, problems(t, db, keep.Kind[*Table]{})[0], "use the struct type itself")
	assert.Contains(t, problems(t, db, keep.Kind[Table]{External: map[string]any{"n": 1}})[0], `External["n"] must be a pointer or a map`)
	assert.Contains(t, problems(t, db, keep.Kind[Table]{Final: []string{"over"}})[0], "Phase is nil")
	assert.Contains(t, problems(t, db, keep.Kind[Table]{Migrations: []keep.Migration{{Up: func(int) int { return 0 }}}})[0], "use a func(*Old) (*New, error)")
}

type buffered struct {
	buf  [8]byte `keep:"-"`
	view []byte
}

type celsius int

type converted struct {
	n int
	c *celsius
}

type keyed struct{ c chan int }

// odd has a field for each value that a save must reject. The cases share one game type, because
// each instantiation of Store is slow to compile.
type odd struct {
	lists     map[string][]any
	floats    []*big.Float
	times     []time.Time
	byTime    map[time.Time]int
	byChan    map[keyed]int
	time      time.Time
	hub       *sync.Map
	buffered  *buffered
	converted *converted
	effect    effect
	numbers   [][]int8
	empty     []struct{}
	strings   []string
}

// rejected checks that a save of v fails with an error that contains want, and stores nothing.
func rejected(t *testing.T, v odd, class error, want string) {
	t.Helper()
	s := inMemory(t, keep.Kind[odd]{})
	_, err := s.Save(t.Context(), "g", new(v))
	require.ErrorIs(t, err, class)
	require.ErrorContains(t, err, `savepoint: save game "g": `+want)
	require.Less(t, len(err.Error()), 600)
	require.Equal(t, err.Error(), s.Go(t.Context(), "g", new(v)).Err().Error())
	_, err = s.Load(t.Context(), "g")
	require.ErrorIs(t, err, savepoint.ErrNotFound)
}

func TestSave_RejectsWhatWouldComeBackDifferent(t *testing.T) {
	type line struct{ x int }
	bad := savepoint.ErrBadEvent
	rejected(t, odd{lists: map[string][]any{"art": {1, &line{}}}}, bad, `odd.lists[...][1] holds a *keep_test.line, which is not registered: call savepoint.RegisterType`)
	rejected(t, odd{floats: []*big.Float{big.NewFloat(0.1)}}, bad, "odd.floats[0] is a big.Float that could not be loaded again")
	rejected(t, odd{times: []time.Time{time.Unix(1<<40, 0)}}, bad, "odd.times[0] is a time outside the years")
	now := time.Now()
	rejected(t, odd{byTime: map[time.Time]int{now: 1, now.Round(0): 2}}, bad, "odd.byTime has two keys with the same encoding")
	rejected(t, odd{byChan: map[keyed]int{{make(chan int)}: 1, {}: 2}}, bad, "odd.byChan has two keys with the same encoding")
	rejected(t, odd{time: time.Unix(0, 0).In(time.FixedZone("", -30))}, bad, "odd.time is a time outside")
	hub := new(sync.Map)
	hub.Store("other", new(odd))
	rejected(t, odd{hub: hub}, bad, `odd.hub[...] holds a game, so the path probably leads through a server`)
	b, c := new(buffered), new(converted)
	b.view, c.c = b.buf[:2], (*celsius)(&c.n)
	rejected(t, odd{buffered: b}, bad, "odd.buffered.view shares memory with odd.buffered")
	rejected(t, odd{converted: c}, bad, "odd.converted.c shares memory with odd.converted in a way that cannot be restored")
}

func TestSave_Limits(t *testing.T) {
	long.Sweep(t)
	var deep effect = bolt{}
	for range 100_000 {
		deep = sum{deep, nil}
	}
	tooLarge := savepoint.ErrTooLarge
	rejected(t, odd{effect: deep}, tooLarge, "odd.effect.left.left")
	rejected(t, odd{numbers: [][]int8{nil, make([]int8, 5_000_000)}}, tooLarge, "odd.numbers[1] exceeds a limit: the game has more than 4000000 values")
	rejected(t, odd{empty: make([]struct{}, math.MaxInt32)}, tooLarge, "odd.empty exceeds a limit")
	rejected(t, odd{strings: []string{"", string(make([]byte, 65<<20))}}, tooLarge, "odd.strings[1] exceeds a limit: the game has more than 67108864 bytes")

	// Chains of pointers have no limit of their own.
	type link struct{ next []*link }
	chain := new(link)
	for range 5000 {
		chain = &link{[]*link{chain}}
	}
	length := 0
	for l := roundTrip(t, keep.Kind[link]{}, chain); l.next != nil; l = l.next[0] {
		length++
	}
	require.Equal(t, 5000, length)
}
