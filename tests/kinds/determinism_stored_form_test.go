//go:build slow

package kinds_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// These states contain everything that an application can get wrong: pointers and maps that two
// fields may share, slices of one deck, times, values in an any, and omitted fields.
type (
	seat struct {
		Name    string
		Cards   []string
		Partner *seat
		Since   time.Time
	}
	cardTable struct {
		Seats               []*seat
		Current             *seat
		ByName              map[string]*seat
		Deck, Hand, Discard []string
		Marks, Bonus        map[string]int
		Started             time.Time
		Extra               any
		Notes               savepoint.Doc
		Tags                []string `msgpack:",omitempty"`
		Scratch             int      `msgpack:"-"`
	}
	board struct {
		Cells  [3][4]int
		Row    []int
		Rows   [][]int
		Best   *int
		Places []seatPlace
		At     *seatPlace
		Times  map[int]time.Time
		Any    []any
	}
	seatPlace struct{ X, Y int }
	branch    struct {
		Name string
		Up   *branch
		Kids []*branch
		All  map[string]*branch
	}
)

// shaken changes a state in a way that only depends on the state and the number.
type shaken[S any] struct{ Seed uint64 }

func (e shaken[S]) Apply(s *S, m savepoint.Meta) error {
	r := shaker{Rand: rand.New(rand.NewPCG(e.Seed, 9)), now: m.Time}
	for range 1 + r.IntN(3) {
		r.shake(reflect.ValueOf(s).Elem())
	}
	return nil
}

// A shaker fills the settable parts of a state with new values, and with values from its other
// parts.
type shaker struct {
	*rand.Rand
	now    time.Time
	places []reflect.Value // the settable values
	values []reflect.Value
}

func (r *shaker) one(n int) bool { return r.IntN(n) == 0 }

// find lists the places and values in v, those of maps in the order of their keys.
func (r *shaker) find(v reflect.Value, depth int) {
	if depth == 0 || v.Type() == reflect.TypeFor[time.Time]() {
		r.values = append(r.values, v)
		if v.CanSet() {
			r.places = append(r.places, v)
		}
		return
	}
	r.values = append(r.values, v)
	if v.CanSet() {
		r.places = append(r.places, v)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			r.find(v.Elem(), depth-1)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			r.find(v.Index(i), depth-1)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				r.find(v.Field(i), depth-1)
			}
		}
	case reflect.Map:
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		for _, k := range keys {
			r.find(v.MapIndex(k), depth-1)
		}
	}
}

// shake changes one place in v.
func (r *shaker) shake(v reflect.Value) {
	r.places, r.values = nil, nil
	r.find(v, 5)
	at := r.places[r.IntN(len(r.places))]
	switch {
	case at.Kind() == reflect.Slice && r.one(2):
		r.cut(at)
	case at.Kind() == reflect.Map && !at.IsNil() && r.one(2):
		if x := r.other(at.Type().Elem()); x.IsValid() {
			at.SetMapIndex(r.fresh(at.Type().Key(), 1), x)
		}
	case r.one(3):
		if x := r.other(at.Type()); x.IsValid() {
			at.Set(x)
		}
	default:
		at.Set(r.fresh(at.Type(), 2))
	}
}

// cut appends to a slice, or makes another slice alias part of it, as a game does when it deals
// cards.
func (r *shaker) cut(at reflect.Value) {
	n := at.Len()
	if n == 0 || r.one(3) {
		at.Set(reflect.Append(at, r.fresh(at.Type().Elem(), 1)))
		return
	}
	i := r.IntN(n)
	for _, x := range r.places {
		if x.Type() == at.Type() && r.one(2) {
			x.Set(at.Slice(0, i))
		}
	}
	at.Set(at.Slice(i, n))
}

// other returns a value of type t that is in the state, or a pointer to one.
func (r *shaker) other(t reflect.Type) reflect.Value {
	var found []reflect.Value
	for _, x := range r.values {
		if x.Type() == t {
			found = append(found, x)
		}
		if t.Kind() == reflect.Pointer && x.Type() == t.Elem() && x.CanAddr() {
			found = append(found, x.Addr())
		}
	}
	if len(found) == 0 {
		return reflect.Value{}
	}
	return found[r.IntN(len(found))]
}

func (r *shaker) fresh(t reflect.Type, depth int) reflect.Value {
	v := reflect.New(t).Elem()
	if t == reflect.TypeFor[time.Time]() {
		v.Set(reflect.ValueOf(r.now.In(time.FixedZone("east", 3600*r.IntN(3)))))
		return v
	}
	switch t.Kind() {
	case reflect.Int, reflect.Int8, reflect.Int64:
		v.SetInt(int64(r.IntN(4)))
	case reflect.Uint8:
		v.SetUint(r.Uint64() >> 56)
	case reflect.Uint64:
		v.SetUint(r.Uint64())
	case reflect.Float32, reflect.Float64:
		v.SetFloat(r.NormFloat64())
	case reflect.String:
		v.SetString(string("abcd"[r.IntN(4)]))
	case reflect.Interface:
		v.Set(reflect.ValueOf([]any{7, int64(7), "text", r.now.In(time.Local), seatPlace{1, 2}, &seatPlace{3, 4}, []int{1}, map[string]any{"a": 1},
			map[int]string{}, map[int]int{1: 1}, []any{uint8(1), []any{}}, []string(nil), time.Second, struct{ hidden int }{1}, make(chan int)}[r.IntN(15)]))
	case reflect.Pointer:
		if depth > 0 {
			v.Set(reflect.New(t.Elem()))
			v.Elem().Set(r.fresh(t.Elem(), depth-1))
		}
	case reflect.Slice:
		for range r.IntN(5) {
			v.Set(reflect.Append(v, r.fresh(t.Elem(), depth-1)))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range r.IntN(3) {
			v.SetMapIndex(r.fresh(t.Key(), 0), r.fresh(t.Elem(), depth-1))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				v.Field(i).Set(r.fresh(t.Field(i).Type, depth-1))
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			v.Index(i).Set(r.fresh(t.Elem(), depth-1))
		}
	}
	return v
}

// TestLiveState_IsTheStoredOne writes the same events to two databases, one of which is reopened
// before each event. Whatever Apply does, under each strategy, either both accept the event and
// reach the same state, or both reject it and keep the previous state.
func TestLiveState_IsTheStoredOne(t *testing.T) {
	t.Parallel()
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		for place, events := range map[string]int{"memory": long.N(t, 25, 4000), "journal": long.N(t, 5, 500)} {
			t.Run(fmt.Sprint(st, " ", place), func(t *testing.T) {
				long.Sample(t, (place == "memory" && st == savepoint.EventSourced) || (place == "journal" && st == savepoint.Hybrid))
				if st == savepoint.EventSourced {
					events = min(events, 500) // Each check replays the entire game.
				}
				seed := long.Seed(t)
				r := rand.New(rand.NewPCG(seed, 0))
				shakeBoth[cardTable](t, r, st, place, events)
				shakeBoth[board](t, r, st, place, events)
				shakeBoth[branch](t, r, st, place, events)
				shakeBoth[savepoint.Doc](t, r, st, place, events)
			})
		}
	}
}

func shakeBoth[S any](t *testing.T, r *rand.Rand, st savepoint.Strategy, where string, events int) {
	t.Helper()
	c := dbtest.NewClock()
	k := savepoint.Kind[S]{Name: "k", Strategy: st, Events: savepoint.Events[S]{"shaken": shaken[S]{}}, Unrecorded: true}
	live := func(s *savepoint.Store[S]) (state *S) {
		require.NoError(t, s.View(t.Context(), "g", func(st *savepoint.State[S]) error { state = &st.Value; return nil }))
		return state
	}
	stays, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, &savepoint.Options{Now: c.Now}), k)
	require.NoError(t, err)
	other := dbtest.Places[where](t)
	accepted, refused := 0, 0
	var history []S
	for range events {
		c.Turn(time.Second)
		ev := shaken[S]{r.Uint64()}
		_, err := stays.Append(t.Context(), "g", ev)
		dbtest.UseWith(t, other, savepoint.Options{Now: c.Now}, k, func(s *savepoint.Store[S]) {
			_, again := s.Append(t.Context(), "g", ev)
			require.Equal(t, err == nil, again == nil, "%T %d: %v in memory, %v after opening again", *new(S), ev.Seed, err, again)
			if err != nil {
				require.ErrorIs(t, err, savepoint.ErrBadEvent)
				refused++
			} else {
				accepted++
			}
			if accepted == 0 {
				return
			}
			require.Equal(t, live(s), live(stays), "%T after %d: expected what was opened again", *new(S), ev.Seed)
			loaded, lerr := stays.Load(t.Context(), "g")
			require.NoError(t, lerr)
			require.Equal(t, &loaded.Value, live(stays), "%T after %d: expected what Load returns", *new(S), ev.Seed)
			if err == nil {
				history = append(history, loaded.Value)
			}
		})
	}
	assert.Greater(t, accepted, events/4, "%T", *new(S))
	if st != savepoint.SnapshotOnly {
		for i, want := range history {
			got, err := stays.At(t.Context(), "g", savepoint.AtSeq(uint64(i+1)))
			require.NoError(t, err)
			require.Equal(t, want, got.Value, "%T at %d", want, i+1)
		}
	}
	t.Logf("%T: %d accepted, %d refused", *new(S), accepted, refused)
}

// partnered seats two players and sets whose turn it is, pointing either to a separate seat or to
// one of theirs.
type partnered struct{}

var sharesPartners atomic.Bool

func (e partnered) Apply(s *cardTable, _ savepoint.Meta) error {
	s.Seats = []*seat{{Name: "ann"}, {Name: "bob"}}
	if s.Current = (&seat{Name: "ann"}); sharesPartners.Load() {
		s.Current = s.Seats[0]
	}
	return nil
}

// TestLiveState_ReplayThatShares replays an event in a release whose Apply makes two fields share a
// pointer. That is an application bug, not corruption, and a fixed release can use the machine
// again.
func TestLiveState_ReplayThatShares(t *testing.T) {
	at := dbtest.Somewhere(t)
	k := savepoint.Kind[cardTable]{Name: "k", Strategy: savepoint.EventSourced, Events: savepoint.Events[cardTable]{"partnered": partnered{}}, Unrecorded: true}
	dbtest.Use(t, at, k, func(s *savepoint.Store[cardTable]) {
		_, err := s.Append(t.Context(), "g", partnered{})
		require.NoError(t, err)
	})
	sharesPartners.Store(true)
	dbtest.Use(t, at, k, func(s *savepoint.Store[cardTable]) {
		_, err := s.Load(t.Context(), "g")
		dbtest.AssertError(t, err, savepoint.ErrProgram, "Current is the same pointer as Seats[0]")
		require.NotErrorIs(t, err, savepoint.ErrCorrupt)
	})
	sharesPartners.Store(false)
	dbtest.Use(t, at, k, func(s *savepoint.Store[cardTable]) {
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		require.Equal(t, "ann", st.Value.Current.Name)
	})
}
