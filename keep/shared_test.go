package keep_test

import (
	"fmt"
	"maps"
	"math/big"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

type coffer struct {
	//lint:ignore U1000 only its type matters
	mu     sync.Mutex
	gold   int
	items  []string
	badges map[string]*int
	debt   *big.Int
	charm  any
	tags   *tagSet
	conn   chan int
}

type tagSet struct{ has map[int]bool }

type booth struct {
	phase  string
	turn   int
	wallet *coffer
	deck   []int
	prices map[string]int
	extra  any
}

func init() { savepoint.RegisterType("coffer", &coffer{}) }

// The conversion lists the tags in random order.
var boothKind = keep.Kind[booth]{
	Name: "booth", Phase: func(b *booth) string { return b.phase }, Final: []string{"over"},
	Conversions: []keep.Conversion{keep.Convert(
		func(s *tagSet) ([]int, error) { return slices.Collect(maps.Keys(s.has)), nil },
		func(tags []int) (*tagSet, error) {
			s := &tagSet{map[int]bool{}}
			for _, tag := range tags {
				s.has[tag] = true
			}
			return s, nil
		})},
}

func newCoffer() *coffer {
	return &coffer{gold: 100, items: []string{"bow"}, badges: map[string]*int{"a": new(1), "b": new(2)},
		debt: big.NewInt(5), charm: bolt{1}, tags: &tagSet{map[int]bool{1: true}}}
}

func requireShared(t *testing.T, s *keep.Store[booth], id string, b *booth, field string) {
	t.Helper()
	_, err := s.Save(t.Context(), id, b)
	require.ErrorIs(t, err, savepoint.ErrBadEvent)
	require.ErrorContains(t, err, field+" leads to a value that has changed")
}

func TestSharing_RefusesEveryChange(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*booth)
		field  string
	}{
		"a field":           {func(b *booth) { b.wallet.gold = 0 }, "booth.wallet"},
		"an append":         {func(b *booth) { b.wallet.items = append(b.wallet.items, "axe") }, "booth.wallet"},
		"an element":        {func(b *booth) { b.wallet.items[0] = "axe" }, "booth.wallet"},
		"behind a map":      {func(b *booth) { *b.wallet.badges["b"]++ }, "booth.wallet"},
		"a library's type":  {func(b *booth) { b.wallet.debt.SetInt64(6) }, "booth.wallet"},
		"an interface":      {func(b *booth) { b.wallet.charm = bolt{2} }, "booth.wallet"},
		"a converted value": {func(b *booth) { b.wallet.tags.has = map[int]bool{2: true} }, "booth.wallet"},
		"a slice":           {func(b *booth) { slices.Reverse(b.deck) }, "booth.deck"},
		"a map":             {func(b *booth) { b.prices["bow"]++ }, "booth.prices"},
		"in an interface":   {func(b *booth) { b.extra.(*coffer).gold++ }, "booth.extra"},
		"in the last move":  {func(b *booth) { b.wallet.gold, b.phase = 200, "over" }, "booth.wallet"},
	} {
		t.Run(name, func(t *testing.T) {
			s := inMemory(t, boothKind)
			a := &booth{wallet: newCoffer(), deck: []int{1, 2}, prices: map[string]int{"bow": 1}, extra: newCoffer()}
			b := new(*a)
			for a.turn = range 300 {
				save(t, s, "a", a)
			}
			save(t, s, "b", b)
			c.change(a)
			requireShared(t, s, "a", a, c.field)
			requireShared(t, s, "b", b, c.field)
			require.Equal(t, 100, load(t, s, "a").wallet.gold)

			must(s.Reload(t.Context(), "a", a))
			save(t, s, "a", a)
			runtime.KeepAlive(b)
		})
	}
}

func TestSharing_AcceptsConstants(t *testing.T) {
	s, constant := inMemory(t, boothKind), newCoffer()
	constant.tags.has[2] = true
	booths := make([]*booth, 20)
	for turn := range 10 {
		for i := range booths {
			if turn%5 == 0 {
				booths[i] = &booth{wallet: constant, extra: newCoffer()}
			}
			booths[i].turn = turn
			booths[i].extra.(*coffer).gold++
			constant.conn = make(chan int) // It is not stored.
			save(t, s, fmt.Sprint(turn/5, "-", i), booths[i])
		}
		runtime.GC() // New values get the addresses of old ones.
	}
}

func TestSharing_AcceptsAValueThatHasMoved(t *testing.T) {
	for name, leave := range map[string]func(t *testing.T, s *keep.Store[booth], old *booth) (kept *booth){
		"left": func(t *testing.T, s *keep.Store[booth], old *booth) *booth {
			old.wallet = nil
			save(t, s, "old", old)
			return old
		},
		"finished": func(t *testing.T, s *keep.Store[booth], old *booth) *booth {
			old.phase = "over"
			save(t, s, "old", old)
			return old
		},
		"Delete": func(t *testing.T, s *keep.Store[booth], old *booth) *booth {
			require.NoError(t, s.Delete(t.Context(), "old", old))
			save(t, s, "old", new(booth))
			return old
		},
		"Machines.Delete": func(t *testing.T, s *keep.Store[booth], old *booth) *booth {
			must(s.Machines().Delete(t.Context(), "old"))
			return old
		},
		"Purge": func(t *testing.T, s *keep.Store[booth], old *booth) *booth {
			require.NoError(t, s.Machines().Purge(t.Context(), "old"))
			return old
		},
		"dropped": func(*testing.T, *keep.Store[booth], *booth) *booth { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			s, w := inMemory(t, boothKind), newCoffer()
			old, next := &booth{wallet: w}, &booth{wallet: w}
			save(t, s, "old", old)
			w.gold -= 10
			save(t, s, "next", next)
			old = leave(t, s, old)
			for range 3 {
				w.gold--
				save(t, s, "next", next)
				save(t, s, "a second ID", next)
			}
			runtime.KeepAlive(old)
		})
	}
}

func TestSharing_AfterARestart(t *testing.T) {
	path := tempFile(t)
	s := register(t, open(t, path, nil), boothKind)
	save(t, s, "a", &booth{wallet: newCoffer()})
	require.NoError(t, s.Machines().DB().Close())

	s, booths, err := keep.Open(path, boothKind)
	require.NoError(t, err)
	defer s.Machines().DB().Close()
	b := &booth{wallet: booths["a"].wallet}
	save(t, s, "b", b)
	b.wallet.gold = 0
	requireShared(t, s, "b", b, "booth.wallet")
	runtime.KeepAlive(booths)
}

func TestSharing_BetweenKinds(t *testing.T) {
	s, w := inMemory(t, boothKind), newCoffer()
	dens := register(t, s.Machines().DB(), keep.Kind[den]{Name: "den"})
	d, b := &den{effect: w}, &booth{wallet: w}
	save(t, s, "a", b)
	save(t, dens, "a", d)
	w.gold = 0
	requireShared(t, s, "a", b, "booth.wallet")
	runtime.KeepAlive(d)
	runtime.KeepAlive(dens)
}

func TestSharing_IgnoresWhatIsNotStored(t *testing.T) {
	w := newCoffer()
	skipped, external := boothKind, boothKind
	skipped.Skip, external.External = []string{"booth.wallet"}, map[string]any{"bank": w}
	for _, kind := range []keep.Kind[booth]{skipped, external} {
		s, a, b := inMemory(t, kind), &booth{wallet: w}, &booth{wallet: w}
		for range 3 {
			w.gold++
			save(t, s, "a", a)
			save(t, s, "b", b)
		}
	}
}
