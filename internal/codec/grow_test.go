//go:build slow

//lint:file-ignore U1000 reflection reads the fields

package codec_test

import (
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

// named lists types that reflect.StructOf cannot create, because they have names, methods or
// embedded structs, or are recursive.
var named = []reflect.Type{
	reflect.TypeFor[suit](), reflect.TypeFor[time.Duration](), reflect.TypeFor[stringName](), reflect.TypeFor[node](), reflect.TypeFor[*node](), reflect.TypeFor[tree](), reflect.TypeFor[loop](),
	reflect.TypeFor[arrayed](), reflect.TypeFor[point](), reflect.TypeFor[nested](), reflect.TypeFor[beforeEmbed](), reflect.TypeFor[embedsScalar2](), reflect.TypeFor[keeper](), reflect.TypeFor[cardGame](),
	reflect.TypeFor[netip.Addr](), reflect.TypeFor[*big.Int](), reflect.TypeFor[map[int8]big.Int](), reflect.TypeFor[map[string][2]suit](), reflect.TypeFor[doc](), reflect.TypeFor[items](), reflect.TypeFor[[4]suit](), reflect.TypeFor[[]suit](), reflect.TypeFor[everything](),
	reflect.TypeFor[spreads](), reflect.TypeFor[options](), reflect.TypeFor[wide](), reflect.TypeFor[left](), reflect.TypeFor[struct{}](),
}

type (
	spreads struct {
		base
		Deep
		Last string
	}
	Deep struct {
		Base2 `msgpack:"b2,noinline"`
		Score map[string]int32
	}
	options struct {
		A int             `msgpack:"a,omitempty"`
		B *left           `msgpack:",omitempty"`
		C []string        `msgpack:"see,omitempty,alias:C"`
		D map[int8]bool   `msgpack:",omitempty"`
		E time.Time       `msgpack:",omitempty"`
		F struct{ X int } `msgpack:",omitempty"`
		G allEmpty        `msgpack:",omitempty"`
		H [2]int          `msgpack:",omitempty"`
		I [0]int          `msgpack:",omitempty"`
		J float32         `msgpack:",omitempty"`
		K zeroes          `msgpack:",omitempty"`
		L *zeroes         `msgpack:",omitempty"`
		M []byte          `msgpack:",omitempty"`
		N bool            `msgpack:",omitempty"`
	}
	allEmpty struct {
		_msgpack struct{} `msgpack:",omitempty"`
		A        string
		B        uint8
	}
	zeroes int
	left   struct {
		Right map[string]*right
		N     int
	}
	right struct {
		Left []left
		Up   *right
	}
	wide struct {
		F00, F01, F02, F03, F04, F05, F06, F07, F08, F09, F10, F11, F12, F13, F14, F15, F16, F17, F18, F19, F20, F21, F22, F23, F24, F25, F26, F27, F28, F29, F30, F31, F32, F33 int8
		G00, G01, G02, G03, G04, G05, G06, G07, G08, G09, G10, G11, G12, G13, G14, G15, G16, G17, G18, G19, G20, G21, G22, G23, G24, G25, G26, G27, G28, G29, G30, G31, G32, G33 string
	}
)

// IsZero is called for omitempty. It treats 7 as empty too.
func (z zeroes) IsZero() bool { return z == 0 || z == 7 }

var scalars = []reflect.Type{
	reflect.TypeFor[bool](), reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](), reflect.TypeFor[int64](),
	reflect.TypeFor[uint](), reflect.TypeFor[uint8](), reflect.TypeFor[uint16](), reflect.TypeFor[uint32](), reflect.TypeFor[uint64](),
	reflect.TypeFor[float32](), reflect.TypeFor[float64](), reflect.TypeFor[string](), reflect.TypeFor[[]byte](), reflect.TypeFor[time.Time](), reflect.TypeFor[any](),
}

// typ generates a type without Problems from the bytes. It makes its choices in a stable order, so
// that similar bytes produce similar types.
func (g *grower) typ(depth int) reflect.Type {
	kind := g.byte()
	if depth > 3 {
		kind %= 128
	}
	switch {
	case kind < 100:
		return scalars[kind%len(scalars)]
	case kind < 128:
		return named[kind%len(named)]
	case kind < 145:
		if t := g.typ(depth + 1); t.Kind() != reflect.Pointer {
			return reflect.PointerTo(t)
		}
		return reflect.TypeFor[int]()
	case kind < 165:
		return reflect.SliceOf(g.typ(depth + 1))
	case kind < 175:
		return reflect.ArrayOf(g.byte()%4, g.typ(depth+1))
	case kind < 200:
		keys := slices.DeleteFunc(slices.Clone(scalars), func(t reflect.Type) bool { return !isKey(t) })
		key := append(keys, reflect.TypeFor[suit](), reflect.TypeFor[stringName]())[g.byte()%(len(keys)+2)]
		return reflect.MapOf(key, g.typ(depth+1))
	}
	return g.structure(depth)
}

func isKey(t reflect.Type) bool {
	return t.Kind() == reflect.String || (t.Kind() >= reflect.Int && t.Kind() <= reflect.Uint64)
}

func (g *grower) structure(depth int) reflect.Type {
	var fields []reflect.StructField
	for i := range g.byte() % 7 {
		f := reflect.StructField{Name: string(rune('A' + i)), Type: g.typ(depth + 1)}
		switch g.byte() % 12 {
		case 0:
			if f.Type.Kind() != reflect.Interface && f.Type != reflect.TypeFor[keeper]() && f.Type != reflect.TypeFor[netip.Addr]() {
				f.Tag = `msgpack:",omitempty"`
			}
		case 1:
			f.Tag = reflect.StructTag(`msgpack:"` + strings.Repeat(strings.ToLower(f.Name), g.byte()%40+1) + `"`)
		case 2:
			f.Tag = reflect.StructTag(`msgpack:"` + f.Name + `,alias:Old` + f.Name + `"`)
		case 3:
			continue
		}
		fields = append(fields, f)
	}
	if g.byte()%16 == 0 {
		fields = append(fields, reflect.StructField{Name: "_msgpack", PkgPath: "p", Type: reflect.TypeFor[struct{}](), Tag: `msgpack:",as_array"`})
	}
	return reflect.StructOf(fields)
}

// fill sets v to a value generated from the bytes. v may be of any type without Problems. Maps and
// slices are small, and most are not nil.
func (g *grower) fill(v reflect.Value, depth int) {
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(g.bits()>>20), int64(g.bits()%1e9)).UTC()))
		return
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.AddrFrom4([4]byte{byte(g.byte())})))
		return
	case v.Type() == reflect.TypeFor[big.Int]():
		v.Set(reflect.ValueOf(*big.NewInt(int64(g.bits()))))
		return
	case v.Type() == reflect.TypeFor[keeper]():
		v.Set(reflect.ValueOf(keeper{[]byte(g.text())}))
		return
	}
	n := g.byte() % 5
	if depth > 12 {
		n = 0
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(n > 2)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(g.bits()) >> max(0, 64-v.Type().Bits()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(g.bits() >> max(0, 64-v.Type().Bits()))
	case reflect.Float32:
		v.SetFloat(float64(math.Float32frombits(uint32(g.bits()))))
	case reflect.Float64:
		v.SetFloat(math.Float64frombits(g.bits()))
	case reflect.String:
		v.SetString(g.text())
	case reflect.Interface:
		if x, err := normalize(g.value(min(9, depth+4))); err == nil && x != nil {
			v.Set(reflect.ValueOf(x))
		}
	case reflect.Pointer:
		if n > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			g.fill(v.Elem(), depth+1)
			if k := v.Elem().Kind(); (k == reflect.Map || k == reflect.Slice || k == reflect.Interface) && v.Elem().IsNil() {
				v.SetZero() // a pointer to nil decodes as nil
			}
		}
	case reflect.Slice:
		if n > 0 {
			v.Set(reflect.MakeSlice(v.Type(), n-1, n-1))
		}
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			g.fill(v.Index(i), depth+1)
		}
	case reflect.Map:
		if n > 0 {
			v.Set(reflect.MakeMap(v.Type()))
		}
		for range n - 1 {
			key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			g.fill(key, depth+1)
			if key.CanUint() && key.Uint() > math.MaxInt64 { // too large for a document key
				key.SetUint(key.Uint() >> 1)
			}
			g.fill(elem, depth+1)
			v.SetMapIndex(key, elem)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				g.fill(v.Field(i), depth+1)
			} else if f.Anonymous {
				for j := range f.Type.NumField() {
					g.fill(v.Field(i).Field(j), depth+1)
				}
			}
		}
	}
}
