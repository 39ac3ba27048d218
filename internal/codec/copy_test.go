//go:build slow

package codec_test

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// copies reports whether a Copier accepts the value that build points to. If so, it checks that the
// copy equals a round trip, and shares memory neither with the original nor among its own parts.
func copies(t *testing.T, seed uint64, build func() reflect.Value) bool {
	t.Helper()
	v := build()
	typ := v.Type().Elem()
	c, got := codec.CopierOf(typ), reflect.New(typ)
	if c == nil || !c.Copy(got.Interface(), v.Interface()) {
		return false
	}
	require.True(t, c.Copy(reflect.New(typ).Interface(), got.Interface()), "seed %d: a copy of a %v", seed, typ)
	want := reloaded(t, v)
	for round := range uint64(4) {
		require.Empty(t, unequal(got.Elem(), want.Elem(), ""), "seed %d, after %d changes: %v", seed, round, typ)
		meddle(newRandom(round), got.Elem())
		meddle(newRandom(round), want.Elem())
	}
	wipe(got)
	require.Empty(t, unequal(reloaded(t, v).Elem(), reloaded(t, build()).Elem(), ""), "seed %d: the original %v", seed, typ)
	return true
}

// wipe zeroes all memory that v can reach through exported fields.
func wipe(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		wipe(v.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, e := range v.Seq2() {
			wipe(e)
		}
		if v.Kind() == reflect.Map {
			v.Clear()
		}
	case reflect.Struct:
		for f, e := range v.Fields() {
			if f.IsExported() {
				wipe(e)
			}
		}
	}
	if v.CanSet() {
		v.SetZero()
	}
}

func TestCopier_IsARoundTrip(t *testing.T) {
	codec.UseTypes(t, effects)
	copied, seeds := 0, long.N(t, 1500, 50_000)
	for seed := range uint64(seeds) {
		typ := newRandom(seed).accepted(1 + int(seed%4))
		if copies(t, seed, func() reflect.Value {
			r := newRandom(seed)
			r.wild = seed%3 == 0
			return r.value(typ)
		}) {
			copied++
		}
	}
	assert.Greater(t, copied, seeds/3)
}

// Documents, and collections that are long enough for slabs, need no round trip.
func TestCopier_CommonStates(t *testing.T) {
	type base struct{ Moves []int }
	type state struct {
		base
		Small []*[2]int
		Large []*[100]int
		Board map[[2]int]*ring
		Doc   map[string]any
		At    *time.Time
	}
	assert.True(t, copies(t, 0, func() reflect.Value {
		s := &state{base: base{[]int{1}}, Board: map[[2]int]*ring{}, At: new(started), Doc: map[string]any{
			"list": []any{nil, true, 0.5, started, []byte{1}, []any{}, map[int64]any{1: map[string]any{"a": int64(1)}}},
		}}
		for i := range 70 {
			s.Small, s.Large = append(s.Small, &[2]int{i}, nil), append(s.Large, &[100]int{i})
			s.Board[[2]int{i, -i}] = &ring{Kids: make([]*ring, i%3)}
		}
		return reflect.ValueOf(s)
	}))
}

func TestCopier_Cycles(t *testing.T) {
	r, m, list := new(ring), map[string]any{}, []any{nil}
	r.Next, m["m"], list[0] = r, m, list
	for _, v := range []any{r, &m, &list} {
		assert.False(t, copies(t, 0, func() reflect.Value { return reflect.ValueOf(v) }), "%T", v)
	}
}

// The Copier fills a map of pointers as if it had another type. The runtime must then be able to
// search, grow and collect it as a map of its real type.
func TestCopier_MapsOfPointers(t *testing.T) {
	type number int
	type name string
	mapsOfPointers(t, func(i int) int { return -i })
	mapsOfPointers(t, func(i int) number { return number(i) })
	mapsOfPointers(t, func(i int) int32 { return int32(i) })
	mapsOfPointers(t, func(i int) int64 { return int64(i) << 33 })
	mapsOfPointers(t, func(i int) uint32 { return uint32(i) })
	mapsOfPointers(t, func(i int) uint64 { return uint64(i) << 33 })
	mapsOfPointers(t, func(i int) uint16 { return uint16(i) })
	mapsOfPointers(t, func(i int) string { return fmt.Sprint("ship ", i) })
	mapsOfPointers(t, func(i int) name { return name(fmt.Sprint(i)) })
}

func mapsOfPointers[K comparable](t *testing.T, key func(int) K) {
	type ship struct{ Cargo []int }
	build := func(from, to int, m map[K]*ship) map[K]*ship {
		for i := from; i < to; i++ {
			m[key(i)] = nil
			if i%7 != 3 {
				m[key(i)] = &ship{Cargo: []int{i}}
			}
		}
		return m
	}
	copier := codec.CopierOf(reflect.TypeFor[map[K]*ship]())
	sizes := []int{0, 1, 8, 9, 2000} // A map has one group, one table or several.
	copied := make([]map[K]*ship, len(sizes))
	for i, n := range sizes {
		original := build(0, n, map[K]*ship{})
		require.True(t, copier.Copy(&copied[i], &original))
		wipe(reflect.ValueOf(&original))
	}
	runtime.GC()
	for i, n := range sizes {
		want := build(0, 2*n, map[K]*ship{}) // It would reuse memory that was freed by mistake.
		got := build(n, 2*n, copied[i])
		delete(want, key(0))
		delete(got, key(0))
		require.True(t, reflect.DeepEqual(want, got), "%d entries in a %T", n, got)
	}
}

// Short slices share an allocation, but each has the capacity that decoding gives it.
func TestCopier_ShortSlices(t *testing.T) {
	type state struct {
		Rows  [][][3]int16
		Hands map[string]struct{ Cards []int }
	}
	build := func() reflect.Value {
		s := &state{Hands: map[string]struct{ Cards []int }{}}
		for n := range 50 {
			s.Rows = append(s.Rows, slices.Repeat([][3]int16{{1, 2, int16(n)}}, n))
			s.Hands[fmt.Sprint(n)] = struct{ Cards []int }{slices.Repeat([]int{n}, n)}
		}
		return reflect.ValueOf(s)
	}
	require.True(t, copies(t, 0, build))
	got := codec.CopierOf(reflect.TypeFor[state]()).Clone(build().Interface()).(*state)
	for i, row := range reloaded(t, build()).Interface().(*state).Rows {
		require.Equal(t, cap(row), cap(got.Rows[i]), "row %d", i)
	}
}
