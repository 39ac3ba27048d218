//lint:file-ignore U1000 The fields of the test types are used through reflection.

package graph

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// A world has every kind of reference that a graph may contain.
type world struct {
	first   *cell
	all     []*cell
	inline  cell
	values  []cell
	grid    [3][4]int
	numbers []int
	text    []byte
	conn    net.Conn
}

type cell struct {
	tag    int // unique, so that cells can be matched as map keys
	n      int
	pair   [2]int
	next   *cell
	world  *world
	seat   *seat
	number *int
	row    *[4]int
	slot   **cell
	list   *[]int
	window []int
	part   []byte
	cells  []cell
	peers  []*cell
	byName map[string]*cell
	byCell map[*cell]edge
	any    any
	gear   *gear
	bag    *bag
	purse  purse
	purses map[int]purse
	bot    closer
	guests []closer
}

// A gear has every kind of lock. Its pointers are never nil, because a load would allocate them.
type gear struct {
	mu     sync.Mutex
	rw     sync.RWMutex
	once   sync.Once
	lock   *sync.Mutex
	locks  []sync.Mutex
	paid   *sync.Once
	cond   *sync.Cond
	locker sync.Locker
}

// A closer looks like a connection. A *cell is registered, and a socket is not.
type (
	closer interface{ Close() error }
	socket struct{}
)

func (*cell) Close() error  { return nil }
func (socket) Close() error { return nil }

// Bags and purses have conversions, in half of the runs.
type (
	bag struct {
		items []*cell
		inner *bag
	}
	purse    struct{ owner *cell }
	plainBag struct {
		items []*cell
		inner []*bag
	}
)

var conversions = []Conversion{{
	Type: reflect.TypeFor[*bag](), Plain: reflect.TypeFor[plainBag](),
	To: func(value, plain any) error {
		b := *value.(**bag)
		*plain.(*plainBag) = plainBag{slices.Clone(b.items), []*bag{b.inner}}
		return nil
	},
	From: func(value, plain any) error {
		p := plain.(*plainBag)
		*value.(**bag) = &bag{slices.Clone(p.items), p.inner[0]}
		return nil
	},
}, {
	Type: reflect.TypeFor[purse](), Plain: reflect.TypeFor[*cell](),
	To:   func(value, plain any) error { *plain.(**cell) = value.(*purse).owner; return nil },
	From: func(value, plain any) error { value.(*purse).owner = *plain.(**cell); return nil },
}}

type edge struct {
	to   *cell
	cost []int
}

type seat struct {
	owner *cell
	conn  net.Conn
}

func init() {
	for name, v := range map[string]any{"cell": new(cell), "edge": edge{}, "bag": new(bag), "purse": purse{}} {
		if err := codec.RegisterType(name, reflect.TypeOf(v)); err != nil {
			panic(err)
		}
	}
}

// A mutator makes random changes to a world.
type mutator struct {
	*rand.Rand
	w     *world
	cells []*cell // all that were ever created
	tags  int
}

func newMutator(seed uint64) *mutator {
	m := &mutator{Rand: rand.New(rand.NewPCG(seed, 0)), w: &world{numbers: make([]int, 12), text: make([]byte, 70)}}
	m.w.values = m.newValues()
	m.cells = append(m.cells, &m.w.inline)
	return m
}

func (m *mutator) newValues() []cell {
	values := make([]cell, 1+m.IntN(3))
	for i := range values {
		m.tags++
		values[i].tag, m.cells = m.tags, append(m.cells, &values[i])
	}
	return values
}

func (m *mutator) cell() *cell {
	if m.IntN(6) == 0 {
		m.tags++
		m.cells = append(m.cells, &cell{tag: m.tags})
		return m.cells[len(m.cells)-1]
	}
	return m.cells[m.IntN(len(m.cells))]
}

func part[E any](r *rand.Rand, s []E) []E {
	from := r.IntN(len(s) + 1)
	return s[from : from+r.IntN(len(s)-from+1)]
}

func (m *mutator) ints() []int {
	return part(m.Rand, [][]int{nil, m.w.numbers, m.w.grid[m.IntN(3)][:], m.cell().pair[:], m.cell().window, m.Perm(6)}[m.IntN(6)])
}

func (m *mutator) gear(c *cell) *gear {
	if c.gear == nil {
		c.gear = &gear{lock: new(sync.Mutex), paid: new(sync.Once)}
	}
	return c.gear
}

func pick[T any](m *mutator, choices ...T) T { return choices[m.IntN(len(choices))] }

// changeLocks makes a random change to g.
func (m *mutator) changeLocks(g, other *gear) {
	pick(m,
		func() { g.lock = pick(m, &g.mu, &other.mu, other.lock, new(sync.Mutex)) },
		func() { g.locks = pick(m, make([]sync.Mutex, 3), part(m.Rand, other.locks)) },
		func() { g.paid = pick(m, &other.once, other.paid, new(sync.Once)) },
		func() { pick(m, &g.once, g.paid).Do(func() {}) },
		func() { g.cond = pick(m, nil, other.cond, sync.NewCond(other.lock), sync.NewCond(&g.rw)) },
		func() { g.locker = pick[sync.Locker](m, nil, other.lock, &other.rw, other.rw.RLocker()) },
	)()
}

func (m *mutator) mutate() {
	c, other, w := m.cell(), m.cell(), m.w
	changes := []func(){
		func() { c.n = m.IntN(1 << m.IntN(30)) },
		func() { c.next = other },
		func() { w.first = c },
		func() { w.all = slices.Insert(w.all, m.IntN(len(w.all)+1), c) },
		func() { w.all = append(w.all, c) },
		func() { w.all = part(m.Rand, w.all) },
		func() { w.numbers = append(part(m.Rand, w.numbers), m.Perm(4)...) },
		func() { w.text[m.IntN(len(w.text))]++ },
		func() { c.world = w },
		func() { c.seat = []*seat{nil, {owner: other}, other.seat}[m.IntN(3)] },
		func() {
			c.number = []*int{nil, new(7), &other.n, &other.pair[1], &w.numbers[0], other.number}[m.IntN(6)]
		},
		func() { c.row = []*[4]int{&w.grid[1], {1}, other.row}[m.IntN(3)] },
		func() { c.slot = []**cell{nil, new(*cell), new(other), &other.next, &w.first, other.slot}[m.IntN(6)] },
		func() { c.list = []*[]int{new([]int), new(m.ints()), &other.window, other.list}[m.IntN(4)] },
		func() { c.window = m.ints() },
		func() { c.window = other.window },
		func() { c.part = part(m.Rand, [][]byte{w.text, other.part, []byte("abcdef")}[m.IntN(3)]) },
		func() { c.cells = part(m.Rand, w.values) },
		func() { c.peers = [][]*cell{append(c.peers, other), other.peers, part(m.Rand, w.all)}[m.IntN(3)] },
		func() { c.byName = []map[string]*cell{nil, {}, other.byName}[m.IntN(3)] },
		func() {
			if c.byName != nil {
				c.byName[[]string{"", "a", "$id", "$$", "$set", "\xff"}[m.IntN(6)]] = other
			}
		},
		func() { c.byCell = []map[*cell]edge{{other: {c, m.ints()}}, other.byCell}[m.IntN(2)] },
		func() {
			if c.byCell != nil {
				c.byCell[other] = edge{m.cell(), m.ints()}
				delete(c.byCell, m.cell())
			}
		},
		func() {
			c.any = []any{nil, 1, "s", 2.0, int8(3), other, (*cell)(nil), edge{other, m.ints()}, other.any, []any{other.any, c}, m.ints()}[m.IntN(11)]
		},
		func() { m.changeLocks(m.gear(c), m.gear(other)) },
		func() { m.changeLocks(m.gear(c), m.gear(c)) },
		func() { c.bag = pick(m, nil, other.bag, &bag{[]*cell{other, m.cell()}, other.bag}, &bag{inner: c.bag}) },
		func() { c.purse, c.purses = purse{other}, pick(m, nil, other.purses, map[int]purse{1: {c}, 2: {}}) },
		func() { c.any = pick[any](m, other.bag, purse{other}, []any{other.purse, c.bag}) },
		func() {
			c.bot, c.guests = pick[closer](m, nil, other, socket{}), pick(m, nil, []closer{other}, []closer{socket{}, other})
		},
		func() { // a chain that is deeper than a document may be
			for range m.IntN(8) / 7 * 40 {
				m.tags++
				c.peers = []*cell{{tag: m.tags, peers: c.peers}}
			}
		},
	}
	changes[m.IntN(len(changes))]()
}

// An isomorphism checks that two graphs have equal values and share memory in the same way: their
// variables must correspond one to one.
type isomorphism struct {
	forth, back map[variable]variable
	restored    bool // references to locks are ignored, because Restore leaves them as they are
}

type variable struct {
	at  uintptr
	typ reflect.Type
}

func sameGraph(a, b any, restored bool) error {
	return isomorphism{map[variable]variable{}, map[variable]variable{}, restored}.same(reflect.ValueOf(a), reflect.ValueOf(b), "")
}

// pair records that x corresponds to y, and reports whether that was known.
func (s isomorphism) pair(x, y variable, path string) (known bool, err error) {
	to, known := s.forth[x]
	from, taken := s.back[y]
	if (known && to != y) || (taken && from != x) {
		return true, fmt.Errorf("%s is shared in only one of the graphs", path)
	}
	s.forth[x], s.back[y] = y, x
	return known, nil
}

func (s isomorphism) same(a, b reflect.Value, path string) (err error) {
	differs := func() error { return fmt.Errorf("%s differs: %v, %v", path, a, b) }
	if a.Type() != b.Type() {
		return differs()
	}
	if last := lastPartOf(a.Type()); s.restored && isSynchronizing(last) && last != onceType {
		return nil
	}
	if a.Kind() == reflect.Interface && !a.IsNil() && a.Elem().Type() == reflect.TypeFor[socket]() {
		a = reflect.Zero(a.Type())
	}
	if s.restored && b.Kind() == reflect.Interface && !b.IsNil() && b.Elem().Type() == reflect.TypeFor[socket]() {
		return nil // Restore keeps connections.
	}
	if s.restored && a.Type() == reflect.TypeFor[[]closer]() && a.IsNil() {
		return nil
	}
	if a.CanAddr() && a.Type().Size() > 0 {
		if known, err := s.pair(variable{a.UnsafeAddr(), a.Type()}, variable{b.UnsafeAddr(), b.Type()}, path); known {
			return err
		}
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		if a.IsNil() != b.IsNil() {
			return differs()
		} else if a.IsNil() {
			return nil
		}
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return s.same(a.Elem(), b.Elem(), path)
	case reflect.Struct:
		for i := 0; i < a.NumField() && err == nil; i++ {
			err = s.same(a.Field(i), b.Field(i), path+"."+a.Type().Field(i).Name)
		}
	case reflect.Slice, reflect.Array:
		if a.Len() != b.Len() {
			return differs()
		}
		for i := 0; i < a.Len() && err == nil; i++ {
			err = s.same(a.Index(i), b.Index(i), fmt.Sprintf("%s[%d]", path, i))
		}
	case reflect.Map:
		if known, err := s.pair(variable{at: a.Pointer()}, variable{at: b.Pointer()}, path); known {
			return err
		}
		x, y := entriesByLabel(a), entriesByLabel(b)
		if !slices.Equal(slices.Sorted(maps.Keys(x)), slices.Sorted(maps.Keys(y))) {
			return differs()
		}
		for label := range x {
			for i := 0; i < 2 && err == nil; i++ {
				err = s.same(x[label][i], y[label][i], path+"["+label+"]")
			}
		}
	default:
		if !a.Equal(b) {
			return differs()
		}
	}
	return err
}

func entriesByLabel(m reflect.Value) map[string][2]reflect.Value {
	entries := map[string][2]reflect.Value{}
	for k, v := range m.Seq2() {
		label := k
		if k.Kind() == reflect.Pointer {
			label = k.Elem().Field(0)
		}
		entries[fmt.Sprint(label)] = [2]reflect.Value{k, v}
	}
	return entries
}

var noMeta = []byte{0x80}

// TestRandomGraphs mutates random graphs, and checks after each step that
//
//  1. the document is canonical, and decodes to an isomorphic graph;
//  2. the patch from the previous document produces it;
//  3. the unchanged graph, and the decoded one, encode to the same bytes, with the rare exception
//     that home.go describes;
//  4. Restore takes a decoded graph back to an earlier document;
//  5. Restore takes back unsaved changes, whether the graph was last saved or loaded.
func TestRandomGraphs(t *testing.T) {
	codecs := []*Codec{New(reflect.TypeFor[world](), Options{}), New(reflect.TypeFor[world](), Options{Conversions: conversions})}
	features, steps, rejected := map[string]int{"written in one pass": 0}, 0, 0
	moved := map[string]bool{} // the steps after which an unchanged graph got other homes
	for seed := range long.Seeds(t, long.N(t, long.Pick(6, 20), 1000)) {
		c, m, ids := codecs[seed%2], newMutator(seed), new(Identities)
		require.Empty(t, c.Problems())
		schema, err := NewSchema([]string{c.Shape()})
		require.NoError(t, err)
		var previous []byte
		var earlier *world
		for step := range 40 {
			for range 1 + m.IntN(2)*m.IntN(24) { // Single changes often need no scan.
				m.mutate()
			}
			where := fmt.Sprintf("seed %d, step %d", seed, step)
			ids.misses = 0
			doc, err := c.Encode(nil, m.w, noMeta, ids)
			if steps++; err != nil && strings.Contains(err.Error(), "reaches only through such inner pointers") {
				rejected++
				continue
			}
			require.NoError(t, err, where)
			require.Empty(t, schema.Misfits(doc), where)
			if ids.misses == 0 && !c.converts {
				features["written in one pass"]++
			}
			plain, err := codec.Document(doc)
			require.NoError(t, err, where)
			canonical, err := codec.Marshal(plain)
			require.NoError(t, err, where)
			require.True(t, bytes.Equal(canonical, doc), where)

			got, gotIDs := new(world), new(Identities)
			require.NoError(t, c.Decode(doc, got, gotIDs), where)
			require.NoError(t, sameGraph(m.w, got, false), where)

			for g, ids := range map[*world]*Identities{m.w: ids, got: gotIDs} {
				for _, ids.misses = range []int{0, maxMisses + 1, 0} { // in one pass, and with a scan
					again, err := c.Encode(nil, g, noMeta, ids)
					require.NoError(t, err, where)
					if bytes.Equal(doc, again) {
						continue
					}
					moved[where] = true
					require.LessOrEqual(t, len(moved), long.Pick(0, 5)+steps/1000, "%s, decoded: %t: %s", where, g == got, describePatch(doc, again))
					same := new(world)
					require.NoError(t, c.Decode(again, same, new(Identities)), where)
					require.NoError(t, sameGraph(g, same, false), where)
				}
			}
			if previous != nil && !bytes.Equal(previous, doc) {
				patched, err := patch.Apply(previous, patch.Diff(previous, doc))
				require.NoError(t, err, where)
				require.True(t, bytes.Equal(doc, patched), where)
				_, err = c.Restore(previous, got, gotIDs, Reload{})
				require.NoError(t, err, where)
				require.NoError(t, sameGraph(earlier, got, true), where)
			}
			previous, earlier = doc, new(world)
			require.NoError(t, c.Decode(doc, earlier, new(Identities)))
			if step%20 == 19 {
				takeBack(t, c, doc, earlier, seed+uint64(step)<<32, where)
			}
			for _, key := range []string{objectsKey, refKey, atKey, lenKey, valueKey, codec.TypeKey} {
				features[key] += bytes.Count(doc, []byte(key))
			}
		}
	}
	if long.Repeats() { // One seed does not have every feature.
		return
	}
	require.Less(t, rejected, steps/20)
	for key, n := range features {
		require.Positive(t, n, "no document was, or had the key, %s", key)
	}
}

// takeBack loads doc, which is the document of want, changes the graph at random, and restores it.
func takeBack(t *testing.T, c *Codec, doc []byte, want *world, seed uint64, where string) {
	m, ids, past := newMutator(seed), new(Identities), &graphdoc.Past{Doc: doc, Version: graphdoc.Version{Seq: 1}}
	m.w, m.tags = new(world), 1<<20
	require.NoError(t, c.DecodeForPlay(doc, m.w, ids, func() {}))
	if m.IntN(2) == 0 {
		_, err := c.Encode(nil, m.w, noMeta, ids)
		require.NoError(t, err, where)
	}
	ids.Stored(past.Version, 0)
	m.cells = append([]*cell{&m.w.inline}, m.w.all...)
	for range 1 + m.IntN(12) {
		m.mutate()
	}
	_, err := c.Restore(doc, m.w, ids, Reload{Past: past})
	require.NoError(t, err, where)
	require.NoError(t, sameGraph(want, m.w, true), where)
}

func describePatch(a, b []byte) string {
	p, _ := codec.Document(patch.Diff(a, b))
	return fmt.Sprintf("%.500s", fmt.Sprint(p))
}

// FuzzDecode checks that no document causes a crash, and that whatever decodes is a valid graph,
// which survives another round trip.
func FuzzDecode(f *testing.F) {
	c := New(reflect.TypeFor[world](), Options{Without: []string{"cell.old"}, Conversions: conversions})
	for seed := range uint64(20) {
		m := newMutator(seed)
		for range 10 * seed {
			m.mutate()
		}
		doc, err := c.Encode(nil, m.w, noMeta, &Identities{Deterministic: true})
		require.NoError(f, err)
		f.Add(doc)
		f.Add(bytes.ReplaceAll(doc, []byte("\xa5peers"), []byte("\xa3old")))
	}
	f.Fuzz(func(t *testing.T, doc []byte) {
		w, ids := new(world), new(Identities)
		if codec.Scan(doc, codec.Limits{}) != nil {
			return
		}
		if err := c.Decode(doc, w, ids); err != nil {
			require.NotContains(t, err.Error(), "caused a panic")
			return
		}
		again, err := c.Encode(nil, w, noMeta, ids)
		if err != nil {
			require.NotContains(t, err.Error(), "caused a panic")
			return
		}
		require.NoError(t, c.Decode(again, new(world), new(Identities)))
	})
}
