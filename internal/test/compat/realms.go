package compat

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// A Realm is a game that is stored with package keep. Its graph has cycles, shared pointers and
// maps, inner pointers, overlapping slices, interfaces and a ring. Stored files depend on these
// types, on newRealm and on moves, so none of them may change.
type Realm struct {
	//lint:ignore U1000 the stored files show how keep treats a lock
	mu sync.Mutex

	Phase    string
	Deadline time.Time
	Treasure *big.Int
	Server   netip.Addr
	rules    *ruleSet
	lords    []*lord
	turn     *lord
	purse    *int // points to a lord's gold
	towns    map[[2]int]*town
	allies   map[*lord]*lord
	orders   []order
	notes    map[string]any
	deck     []int
	top      []int // overlaps deck
	terrain  []byte
	annals   *annal
	saga     string `keep:"story"`
}

type lord struct {
	name   string
	gold   int
	realm  *Realm
	rival  *lord
	towns  []*town
	prices map[string]float64 // shared by all lords
}

type town struct {
	name  string
	owner *lord
	walls [2]uint64
}

type annal struct {
	year int
	next *annal
}

type ruleSet struct{ name string }

type (
	order interface{ isOrder() }
	tax   struct{ Rate float32 }
	siege struct {
		by     *lord
		target *town
	}
)

func (tax) isOrder()    {}
func (*siege) isOrder() {}

func init() {
	savepoint.RegisterType("compat.tax", tax{})
	savepoint.RegisterType("compat.siege", &siege{})
}

var standardRules = &ruleSet{"standard"}

var realmKind = keep.Kind[Realm]{
	Name:     "realm",
	External: map[string]any{"rules": standardRules},
	Phase:    func(r *Realm) string { return r.Phase },
	Final:    []string{"won"},
	Labels:   func(r *Realm) []string { return []string{"turn:" + r.turn.name} },
	Deadline: func(r *Realm) time.Time { return r.Deadline },
	Snapshot: savepoint.SnapshotPolicy{Events: 4},
}

func newRealm() *Realm {
	r := &Realm{
		Phase: "peace", rules: standardRules, towns: map[[2]int]*town{}, notes: map[string]any{"$ref": 1, "odds": 2.0},
		deck: []int{1, 2, 3, 4, 5, 6}, terrain: make([]byte, 48), saga: strings.Repeat("long ago ", 8),
	}
	prices := map[string]float64{"corn": 0.1}
	for i, name := range []string{"ann", "bob", "eve"} {
		l := &lord{name: name, gold: 10 * i, realm: r, prices: prices}
		l.towns = []*town{{name: name + "ton", owner: l}}
		r.lords, r.towns[[2]int{i, -i}] = append(r.lords, l), l.towns[0]
	}
	r.turn = r.lords[0]
	return r
}

// moves is the history of a realm. Each move is stored with one save, so moves[i] is record i+1.
var moves = []func(r *Realm){
	func(*Realm) {},
	func(r *Realm) {
		r.turn, r.lords[0].rival, r.lords[1].rival = r.lords[1], r.lords[1], r.lords[0]
		r.Deadline = time.Date(2020, 1, 1, 0, 0, 0, 5, time.FixedZone("X", 3600))
	},
	func(r *Realm) {
		r.Phase, r.orders = "war", []order{tax{0.1}, &siege{r.turn, r.lords[2].towns[0]}, nil}
	},
	func(r *Realm) { r.purse, r.top = &r.turn.gold, r.deck[3:5] },
	func(r *Realm) {
		*r.purse, r.top[0], r.turn.prices["iron"] = -300, 40, math.Inf(1)
		r.terrain[20], r.saga = 0xff, r.saga+"there was a war"
	},
	func(r *Realm) {
		s := r.orders[1].(*siege)
		s.target.owner.towns, s.by.towns = []*town{}, append(s.by.towns, s.target)
		s.target.owner, s.target.walls[1] = s.by, math.MaxUint64
	},
	func(r *Realm) {
		for year := range 3 {
			r.annals = &annal{year, r.annals}
		}
		r.annals.next.next.next = r.annals
		r.Treasure, r.Server = new(big.Int).Lsh(big.NewInt(-3), 70), netip.MustParseAddr("192.0.2.7")
	},
	func(r *Realm) {
		delete(r.notes, "odds")
		delete(r.towns, [2]int{0, 0})
		r.notes["log"], r.notes["siege"] = []any{"x", int8(1), nil, time.Second, tax{2}}, r.orders[1]
		r.orders = r.orders[1:]
	},
	func(r *Realm) {
		r.lords = []*lord{r.lords[2], r.lords[0], r.lords[1]}
		r.allies = map[*lord]*lord{r.lords[0]: r.lords[1], r.lords[2]: nil}
	},
	func(r *Realm) { r.lords[0].gold, r.annals.next = 7, r.annals.next.next },
}

// advance is a move that is possible after all of moves, and can be repeated. It writes through
// shared memory, so its result differs if a load has separated anything.
func advance(r *Realm) {
	*r.purse++
	r.top[1]++
	r.turn.prices["corn"] *= 2
	r.orders[0].(*siege).target.walls[0]++
	r.annals.next.next.year++
	r.turn = r.turn.rival
}

// realmAfter returns a realm after the first n moves. It does not use the library.
func realmAfter(n int) *Realm {
	r := newRealm()
	for _, move := range moves[:n] {
		move(r)
	}
	return r
}

// HasRealms reports whether the directory of testdata/compat with the given name was written with
// PlayRealms. Those that predate 0.3.0 were not.
func HasRealms(release string) bool {
	return HasMatches(release) && release != "backup-2" && release != "v0.2.0"
}

// playRealm saves each of moves. Halfway through, it loads the game as a restarted server would.
func (c *script) playRealm(s *keep.Store[Realm], id string) *Realm {
	r := newRealm()
	for i, move := range moves {
		if i == len(moves)/2 {
			st, err := s.Load(c, id)
			c.did("load", err)
			if err == nil {
				r = st.Value
			}
		}
		move(r)
		c.wrote(s.Save(c, id, r, savepoint.By(r.turn.name)))
	}
	return r
}

// PlayRealms stores a realm that is in play, with a pending timer and an undo that can be redone.
// CheckRealms verifies it.
func (g *Games) PlayRealms(ctx context.Context) error {
	c := &script{Context: ctx}
	r := c.playRealm(storesOf(g).realms, "at war")
	advance(r)
	c.wrote(storesOf(g).realms.Save(ctx, "at war", r))
	c.wrote(storesOf(g).realms.Revert(ctx, "at war", r, savepoint.BeforeLast()))
	c.wrote(storesOf(g).realms.Machines().Fork(ctx, "at war", savepoint.AtSeq(uint64(len(moves))), "forked"))
	return c.err
}

// CheckRealms compares what PlayRealms stored with the same moves made in memory. It writes to the
// database, so it succeeds only once.
func (g *Games) CheckRealms(ctx context.Context) error {
	c := &script{Context: ctx}
	for n := 1; n <= len(moves); n++ {
		st, err := storesOf(g).realms.At(ctx, "at war", savepoint.AtSeq(uint64(n)))
		if err == nil {
			err = sameRealm(st.Value, realmAfter(n))
		}
		c.did(fmt.Sprint("record ", n), err)
	}

	active := map[string]*Realm{}
	for st, err := range storesOf(g).realms.Active(ctx) {
		if err != nil {
			return err
		}
		active[st.ID] = st.Value
		c.did(st.ID, sameRealm(st.Value, realmAfter(len(moves))))
	}
	if ids, want := slices.Sorted(maps.Keys(active)), []string{"at war", "forked"}; !slices.Equal(ids, want) {
		return fmt.Errorf("the active realms are %q, want %q", ids, want)
	}

	want := realmAfter(len(moves))
	advance(want)
	c.wrote(storesOf(g).realms.Revert(ctx, "at war", active["at war"], savepoint.BeforeUndo()))
	c.did("redo", sameRealm(active["at war"], want))

	var mu sync.Mutex
	expired := map[string]bool{}
	expire := func(_ context.Context, id string) error {
		mu.Lock()
		defer mu.Unlock()
		expired[id] = true
		return nil
	}
	c.did("timer", runUntil(ctx,
		func(ctx context.Context) error { return storesOf(g).realms.RunTimers(ctx, expire) },
		func() (bool, error) {
			mu.Lock()
			defer mu.Unlock()
			return expired["at war"], nil
		}))
	return c.err
}

// writeRealms makes a move in each realm that is in play, and checks that it loads as it was saved.
func (g *Games) writeRealms(ctx context.Context) error {
	c := &script{Context: ctx}
	for st, err := range storesOf(g).realms.Active(ctx) {
		if err != nil {
			return err
		}
		advance(st.Value)
		c.wrote(storesOf(g).realms.Save(ctx, st.ID, st.Value, savepoint.IfSeq(st.Seq)))
		saved, err := storesOf(g).realms.Load(ctx, st.ID)
		if err == nil {
			err = sameRealm(saved.Value, st.Value)
		}
		c.did(st.ID, err)
	}
	return c.err
}

func sameRealm(got, want *Realm) error {
	if got, want := describe(got), describe(want); got != want {
		return fmt.Errorf("the realm is\n%s\nwant\n%s", got, want)
	}
	return nil
}
