//go:build slow

//lint:file-ignore U1000 reflection reads the fields

package codec_test

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A random generates types and values. The same seed produces the same ones.
type random struct {
	*rand.Rand
	wild bool                             // also share pointers and maps, and put non-document values in an any
	old  map[reflect.Type][]reflect.Value // earlier values by type, for reuse
}

func newRandom(seed uint64) *random {
	return &random{Rand: rand.New(rand.NewPCG(seed, 1)), old: map[reflect.Type][]reflect.Value{}}
}

func (r *random) one(n int) bool { return r.IntN(n) == 0 }

// A ring is a recursive type.
type ring struct {
	Name string
	Next *ring
	Kids []*ring
	By   map[string]*ring
}

type (
	forest []forest
	rank   int16
	tag    string
	ratio  float32
	spare  struct { // has fields that the encoding omits
		Kept  []int          `msgpack:",omitempty"`
		Map   map[string]int `msgpack:",omitempty"`
		Float float64        `msgpack:",omitempty"`
		When  *time.Time     `msgpack:",omitempty"`
		Cache []string       `msgpack:"-"`
		count int            `msgpack:"-"`
	}
)

var leafTypes = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[uint64](), reflect.TypeFor[rank](),
	reflect.TypeFor[float64](), reflect.TypeFor[float32](), reflect.TypeFor[ratio](), reflect.TypeFor[string](), reflect.TypeFor[tag](),
	reflect.TypeFor[[]byte](), reflect.TypeFor[[3]byte](), reflect.TypeFor[time.Time](), reflect.TypeFor[time.Duration](),
	reflect.TypeFor[any](), reflect.TypeFor[map[string]any](), reflect.TypeFor[doc](), reflect.TypeFor[items](), reflect.TypeFor[point](),
	reflect.TypeFor[ring](), reflect.TypeFor[forest](), reflect.TypeFor[spare](), reflect.TypeFor[arrayed](), reflect.TypeFor[netip.Addr](),
	reflect.TypeFor[*big.Int](), reflect.TypeFor[struct{}](), reflect.TypeFor[effect](), reflect.TypeFor[[]effect](), reflect.TypeFor[*codec.Sealed](),
}

var keyTypes = []reflect.Type{
	reflect.TypeFor[string](), reflect.TypeFor[tag](), reflect.TypeFor[int](), reflect.TypeFor[uint8](), reflect.TypeFor[rank](), reflect.TypeFor[uint64](),
	reflect.TypeFor[bool](), reflect.TypeFor[float32](), reflect.TypeFor[square](), reflect.TypeFor[richKey](), reflect.TypeFor[[2]int8](),
	reflect.TypeFor[[3]byte](), reflect.TypeFor[netip.Addr](), reflect.TypeFor[time.Time](),
}

// accepted returns a random type without Problems.
func (r *random) accepted(depth int) reflect.Type {
	for {
		if t := r.typ(depth); codec.Problems(t) == nil {
			return t
		}
	}
}

func (r *random) typ(depth int) reflect.Type {
	if depth == 0 || r.one(4) {
		return leafTypes[r.IntN(len(leafTypes))]
	}
	switch r.IntN(6) {
	case 0:
		return reflect.PointerTo(r.typ(depth - 1))
	case 1:
		return reflect.SliceOf(r.typ(depth - 1))
	case 2:
		return reflect.ArrayOf(r.IntN(4), r.typ(depth-1))
	case 3:
		return reflect.MapOf(keyTypes[r.IntN(len(keyTypes))], r.typ(depth-1))
	}
	return r.structure(depth)
}

func (r *random) structure(depth int) reflect.Type {
	fields := make([]reflect.StructField, 1+r.IntN(5))
	for i := range fields {
		fields[i] = reflect.StructField{Name: fmt.Sprint("F", i), Type: r.typ(depth - 1)}
		switch r.IntN(10) {
		case 0:
			fields[i].Tag = `msgpack:",omitempty"`
		case 1:
			fields[i].Tag = `msgpack:"-"`
		case 2:
			fields[i].Tag = reflect.StructTag(fmt.Sprintf(`msgpack:"f%d"`, i))
		}
	}
	return reflect.StructOf(fields)
}

var started = time.Now() // has a monotonic clock reading

var zones = []*time.Location{time.UTC, time.FixedZone("east", 5*3600), time.Local}

// value returns a pointer to a new value of a type.
func (r *random) value(typ reflect.Type) reflect.Value {
	v := reflect.New(typ)
	clear(r.old)
	r.fill(v.Elem(), 5)
	return v
}

// fill sets v to a random value.
func (r *random) fill(v reflect.Value, depth int) {
	t := v.Type()
	if r.wild && r.one(4) {
		r.old[reflect.PointerTo(t)] = append(r.old[reflect.PointerTo(t)], v.Addr())
	}
	if old := r.old[t]; len(old) > 0 && r.one(6) {
		from := old[r.IntN(len(old))]
		if t.Kind() == reflect.Slice && from.Len() > 0 {
			a := r.IntN(from.Len())
			from = from.Slice(a, a+r.IntN(from.Len()-a+1))
		}
		v.Set(from)
		return
	}
	switch x := v.Addr().Interface().(type) {
	case *time.Time:
		*x = r.time()
		return
	case *netip.Addr:
		*x = netip.AddrFrom4([4]byte{byte(r.Uint32())})
		return
	case **big.Int:
		*x = big.NewInt(r.Int64())
		r.keep(v)
		return
	case *any:
		*x = r.any(depth)
		return
	case *effect:
		*x = r.effect(depth)
		return
	case *codec.Sealed:
		*x = *codec.NewSealed(fmt.Sprint(r.IntN(9)))
		return
	}
	switch t.Kind() {
	case reflect.Bool:
		v.SetBool(r.one(2))
	case reflect.String:
		v.SetString(string("abcdefgh\xff"[r.IntN(9)]))
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(r.Int64() >> r.IntN(64) << (64 - t.Bits()) >> (64 - t.Bits()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64() >> r.IntN(64) << (64 - t.Bits()) >> (64 - t.Bits()))
	case reflect.Float32, reflect.Float64:
		v.SetFloat([]float64{0, math.Copysign(0, -1), math.NaN(), math.Inf(1), 0.1, 3, r.NormFloat64()}[r.IntN(7)])
	case reflect.Pointer:
		if depth > 0 && !r.one(4) {
			v.Set(reflect.New(t.Elem()))
			if !r.one(6) { // otherwise it points to a zero value, which may be nil
				r.fill(v.Elem(), depth-1)
			}
			r.keep(v)
		}
	case reflect.Slice:
		if !r.one(4) {
			n := r.few(depth)
			v.Set(reflect.MakeSlice(t, n, n+r.IntN(3)))
			for i := range n {
				r.fill(v.Index(i), depth-1)
			}
			r.keep(v)
		}
	case reflect.Array:
		for i := range t.Len() {
			r.fill(v.Index(i), depth-1)
		}
	case reflect.Map:
		if !r.one(4) {
			v.Set(reflect.MakeMap(t))
			for range r.few(depth) {
				k, e := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
				r.fill(k, 0)
				r.fill(e, depth-1)
				if r.wild || storable(k) {
					v.SetMapIndex(k, e)
				}
			}
			r.keep(v)
		}
	case reflect.Struct:
		for i := range t.NumField() {
			if v.Field(i).CanSet() {
				r.fill(v.Field(i), depth-1)
			}
		}
	}
}

// storable reports whether a map can be stored with the key k.
func storable(k reflect.Value) bool {
	_, err := codec.Marshal(mapWith(k.Interface()).Interface())
	return err == nil
}

// effect returns nil or a value of one of the types in effects. If r.wild is set, it may also
// return a value of another type.
func (r *random) effect(depth int) effect {
	if depth <= 0 || r.one(5) {
		return nil
	}
	if r.wild && r.one(10) {
		return unknown{}
	}
	v := reflect.New(reflect.TypeOf([]effect{burn{}, &combo{}, stun(0), series{}}[r.IntN(4)])).Elem()
	r.fill(v, depth-1)
	return v.Interface().(effect)
}

// few returns a random length for a slice or a map.
func (r *random) few(depth int) int {
	if depth <= 0 {
		return 0
	}
	return r.IntN(4)
}

// keep remembers v, so that later values can share its memory.
func (r *random) keep(v reflect.Value) {
	if r.wild || (v.Kind() == reflect.Slice && !refers(v.Type().Elem())) {
		r.old[v.Type()] = append(r.old[v.Type()], reflect.ValueOf(v.Interface()))
	}
}

// refers reports whether a value of type t can hold a pointer or a map. Settle cannot unshare
// those.
func refers(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Interface:
		return true
	case reflect.Slice, reflect.Array:
		return t.Elem() != t && refers(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if refers(f.Type) {
				return true
			}
		}
	}
	return false
}

func (r *random) time() time.Time {
	switch r.IntN(5) {
	case 0:
		return time.Time{}
	case 1:
		return started
	}
	return time.Unix(r.Int64N(1<<34), r.Int64N(1e9)).In(zones[r.IntN(len(zones))])
}

// any returns a value that an application might put in an any. If r.wild is set, it may be one that
// cannot be stored.
func (r *random) any(depth int) any {
	if depth <= 0 || r.one(3) {
		return []any{nil, true, int64(-5), uint64(math.MaxUint64), 0.5, "text", r.time(), 7, uint8(200), float32(0.1), rank(3), tag("x"), time.Second, uint64(8)}[r.IntN(14)]
	}
	if r.wild && r.one(5) {
		return []any{make(chan int), func() {}, fmt.Errorf("lost"), struct{ a int }{1}, map[bool]int{true: 1}, map[any]any{1: 1, "a": 1}}[r.IntN(6)]
	}
	if r.one(4) {
		return []any{r.effect(depth), tagged("stun", 3), tagged("other", r.effect(depth))}[r.IntN(3)]
	}
	types := []reflect.Type{
		reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any](), reflect.TypeFor[map[int64]any](), reflect.TypeFor[[]byte](),
		reflect.TypeFor[[]int](), reflect.TypeFor[map[int]string](), reflect.TypeFor[point](), reflect.TypeFor[*point](), reflect.TypeFor[doc](),
		reflect.TypeFor[[]effect](), reflect.TypeFor[map[square]any](),
	}
	v := reflect.New(types[r.IntN(len(types))]).Elem()
	r.fill(v, depth-1)
	return v.Interface()
}
