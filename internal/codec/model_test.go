//go:build slow

package codec_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// model is a reference implementation of Unmarshal that decodes b into v. It applies the rules one
// by one and as simply as possible: the msgpack library extracts every value, and numbers are
// compared with math/big. If it fails, it returns the path of the failure.
func model(b []byte, v reflect.Value) (path string, ok bool) {
	dec := msgpack.NewDecoder(bytes.NewReader(b))
	c := b[0]
	t := v.Type()
	if c == 0xc0 {
		return "", true
	}
	if t != reflect.TypeFor[time.Time]() && encodesItself(t) {
		return "", dec.DecodeValue(v) == nil
	}
	isMap, isArray, isBytes := c&0xf0 == 0x80 || c|1 == 0xdf, c&0xf0 == 0x90 || c|1 == 0xdd, c >= 0xc4 && c <= 0xc6
	isText := (c >= 0xa0 && c < 0xc0) || (c >= 0xd9 && c <= 0xdb)
	isTime := (c >= 0xc7 && c <= 0xc9) || (c >= 0xd4 && c <= 0xd8)
	switch k := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		at, err := dec.DecodeTime()
		v.Set(reflect.ValueOf(at.UTC()))
		return "", isTime && err == nil
	case k == reflect.Interface:
		x, err := codec.Document(b)
		if err == nil && x != nil {
			v.Set(reflect.ValueOf(x))
		}
		return "", err == nil
	case k == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		return model(b, v.Elem())
	case k == reflect.Bool:
		v.SetBool(c == 0xc3)
		return "", c == 0xc2 || c == 0xc3
	case k == reflect.String:
		s, _ := dec.DecodeString()
		v.SetString(s)
		return "", isText
	case k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		body, _ := dec.DecodeBytes()
		v.SetBytes(body)
		return "", isBytes
	case k == reflect.Array && t.Elem().Kind() == reflect.Uint8:
		if !isBytes {
			return "", false
		}
		body, _ := dec.DecodeBytes()
		return "", copy(v.Slice(0, v.Len()).Bytes(), body) == len(body)
	case k == reflect.Slice || k == reflect.Array:
		return modelList(dec, v, isArray)
	case k == reflect.Map:
		return modelMap(dec, v, isMap)
	case k == reflect.Struct:
		return modelStruct(dec, v, isMap, isArray)
	}
	x, err := dec.DecodeInterface()
	return "", err == nil && modelNumber(x, v)
}

var opaque sync.Map // reflect.Type -> bool

func encodesItself(t reflect.Type) bool {
	own, ok := opaque.Load(t)
	if !ok {
		own = strings.HasPrefix(codec.Shape(t), "opaque(")
		opaque.Store(t, own)
	}
	return own.(bool)
}

// modelNumber sets v to x, and reports whether v can represent x exactly.
func modelNumber(x any, v reflect.Value) bool {
	from := reflect.ValueOf(x)
	exact := func(v reflect.Value) *big.Float {
		f := new(big.Float).SetPrec(2000)
		switch {
		case v.CanInt():
			return f.SetInt64(v.Int())
		case v.CanUint():
			return f.SetUint64(v.Uint())
		case v.CanFloat() && !math.IsNaN(v.Float()):
			return f.SetFloat64(v.Float())
		}
		return nil
	}
	a := exact(from)
	if a == nil { // NaN, or not a number type
		if from.CanFloat() && v.CanFloat() {
			v.SetFloat(from.Float())
			return true
		}
		return false
	}
	switch {
	case v.CanInt():
		n, _ := a.Int64()
		v.SetInt(n)
	case v.CanUint():
		n, _ := a.Uint64()
		v.SetUint(n)
	default:
		f, _ := a.Float64()
		v.SetFloat(f)
	}
	return exact(v).Cmp(a) == 0
}

func raw(dec *msgpack.Decoder) []byte {
	b, err := dec.DecodeRaw()
	if err != nil {
		panic(err) // Scan has already accepted the input
	}
	return b
}

func modelList(dec *msgpack.Decoder, v reflect.Value, isArray bool) (string, bool) {
	if !isArray {
		return "", false
	}
	n, _ := dec.DecodeArrayLen()
	if v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), n, n))
	} else if n > v.Len() {
		return "", false
	}
	for i := range n {
		if path, ok := model(raw(dec), v.Index(i)); !ok {
			return fmt.Sprintf("[%d]%s", i, path), false
		}
	}
	return "", true
}

func modelMap(dec *msgpack.Decoder, v reflect.Value, isMap bool) (string, bool) {
	if !isMap {
		return "", false
	}
	n, _ := dec.DecodeMapLen()
	if v.Type().ConvertibleTo(reflect.TypeFor[doc]()) { // decoded in one piece, as a document
		pairs := make([]any, 0, n)
		for range n {
			pairs = append(pairs, raw(dec), raw(dec))
		}
		return modelDocument(pairs, v)
	}
	v.Set(reflect.MakeMap(v.Type()))
	for range n {
		key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		k := raw(dec)
		path, ok := model(k, key)
		if e := raw(dec); ok {
			path, ok = model(e, elem)
		}
		if !ok {
			return codec.AnyKey + path, false
		}
		v.SetMapIndex(key, elem)
	}
	return "", v.Len() == n
}

func modelDocument(pairs []any, v reflect.Value) (string, bool) {
	b := []byte{0xdf, 0, 0, byte(len(pairs) / 2 >> 8), byte(len(pairs) / 2)}
	for _, p := range pairs {
		b = append(b, p.([]byte)...)
	}
	x, err := codec.Document(b)
	m, ok := x.(map[string]any)
	if err != nil || !ok {
		return "", false
	}
	v.Set(reflect.ValueOf(m).Convert(v.Type()))
	return "", true
}

func modelStruct(dec *msgpack.Decoder, v reflect.Value, isMap, isArray bool) (string, bool) {
	fields, names, tuple := modelFields(v)
	if isArray && tuple {
		n, _ := dec.DecodeArrayLen()
		for i := range n {
			if i >= len(fields) {
				return fmt.Sprintf("[%d]", i), false
			}
			if path, ok := model(raw(dec), fields[i]); !ok {
				return "." + names[i][0] + path, false
			}
		}
		return "", true
	}
	if !isMap {
		return "", false
	}
	n, _ := dec.DecodeMapLen()
	seen := map[int]bool{}
	for range n {
		k := raw(dec)
		x, _ := codec.Document(k)
		name, ok := x.(string)
		if !ok {
			return "", false
		}
		i := slices.IndexFunc(names, func(all []string) bool { return slices.Contains(all, name) })
		if i < 0 {
			return "." + name, false
		}
		if seen[i] {
			return "." + names[i][0], false
		}
		seen[i] = true
		if path, ok := model(raw(dec), fields[i]); !ok {
			return "." + names[i][0] + path, false
		}
	}
	return "", true
}

// modelFields returns the fields of a struct and the names of each, starting with the name that is
// written. An embedded struct is inlined unless one of its names is already in use. The test types
// need no other rules for embedding.
func modelFields(v reflect.Value) (fields []reflect.Value, names [][]string, tuple bool) {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		tag := strings.Split(f.Tag.Get("msgpack"), ",")
		if f.Name == "_msgpack" {
			tuple = slices.Contains(tag, "as_array")
		}
		if tag[0] == "-" || (!f.IsExported() && !f.Anonymous) {
			continue
		}
		if f.Anonymous && f.Type.Kind() == reflect.Struct && !slices.Contains(tag, "noinline") {
			in, more, _ := modelFields(v.Field(i))
			if !slices.ContainsFunc(more, func(m []string) bool {
				return slices.ContainsFunc(names, func(n []string) bool { return slices.Contains(n, m[0]) })
			}) {
				fields = append(fields, in...)
				for _, m := range more {
					names = append(names, m[:1])
				}
				continue
			}
		}
		name := []string{tag[0]}
		if name[0] == "" {
			name[0] = f.Name
		}
		for _, option := range tag[1:] {
			if alias, ok := strings.CutPrefix(option, "alias:"); ok {
				name = append(name, alias)
			}
		}
		fields, names = append(fields, v.Field(i)), append(names, name)
	}
	return fields, names, tuple
}

var pairs sync.Map // [2]uint64 -> [2]reflect.Type

// twoTypes returns one of 4,096 types, and a second type that is identical or slightly different.
// Neither has Problems. The number is limited because the runtime never frees a type.
func twoTypes(t *testing.T, shape uint16, change uint8) (old, new reflect.Type) {
	key := [2]uint64{uint64(shape % 4096), uint64(change % 4)}
	if p, ok := pairs.Load(key); ok {
		return p.([2]reflect.Type)[0], p.([2]reflect.Type)[1]
	}
	old, new = makeTwoTypes(shape, change)
	if len(codec.Problems(old))+len(codec.Problems(new)) > 0 {
		t.Fatalf("types with problems: %v %v", codec.Problems(old), codec.Problems(new))
	}
	pairs.Store(key, [2]reflect.Type{old, new})
	return old, new
}

func makeTwoTypes(shape uint16, change uint8) (old, new reflect.Type) {
	r := rand.New(rand.NewPCG(uint64(shape%4096), 1))
	b := make([]byte, 200)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	if shape%8 != 0 {
		b[0] = 255 // a struct
	}
	old = (&grower{b: b}).typ(0)
	r = rand.New(rand.NewPCG(uint64(shape%4096), uint64(change%4)))
	for range change % 4 {
		b[r.IntN(40)] = byte(r.Uint32())
	}
	return old, (&grower{b: b}).typ(0)
}

// checkCodec generates a value from bytes, encodes it and decodes it. It checks that:
//
//   - The encoding equals the msgpack library's, except for the order of map keys.
//   - The decoded value encodes to the same bytes again.
//   - Unmarshal agrees with model: it returns the same value, or an error at the same path. This
//     also holds for a different target type and for corrupted bytes.
func checkCodec(t *testing.T, shape uint16, change uint8, damage uint32, in []byte) {
	old, now := twoTypes(t, shape, change)
	v := reflect.New(old)
	(&grower{b: in}).fill(v.Elem(), 0)
	b, err := codec.Marshal(v.Elem().Interface())
	if err != nil {
		t.Fatalf("%v: %v", old, err)
	}
	if lib := library(t, v.Interface()); lib != nil && !bytes.Equal(inOrder(b), inOrder(lib)) {
		t.Fatalf("%v:\n%x\nis not the library's\n%x", old, b, lib)
	}
	again := reflect.New(old)
	if err := codec.Unmarshal(b, again.Interface()); err != nil {
		t.Fatalf("%v: %v", old, err)
	}
	if c, err := codec.Append([]byte("xyz"), again.Interface()); err != nil || !bytes.Equal(c[3:], b) {
		t.Fatalf("%v (%v):\n%x\nis not\n%x", old, err, c[3:], b)
	}
	if damage != 0 {
		b[damage%uint32(len(b))] ^= byte(damage >> 24)
	}
	compareWithModel(t, b, now)
}

func compareWithModel(t *testing.T, b []byte, typ reflect.Type) {
	got := reflect.New(typ)
	err := codec.Unmarshal(b, got.Interface())
	if codec.Scan(b, codec.Limits{}) != nil {
		if err == nil {
			t.Fatalf("%v: %x is decoded, and Scan refuses it", typ, b)
		}
		return
	}
	var shape *codec.ShapeError
	if err != nil && !errors.As(err, &shape) {
		t.Fatalf("%v: %x: the error is not of shape: %v", typ, b, err)
	}
	if shape != nil && strings.Contains(shape.Why, "an extension of type") {
		return
	}
	want := reflect.New(typ)
	path, ok := model(b, want.Elem())
	path = strings.TrimPrefix(path, ".")
	if ok != (err == nil) || (!ok && shape.Path != path) {
		t.Fatalf("%v:\n%x\ngives %v, and the model %v at %q", typ, b, err, ok, path)
	}
	if !ok {
		return
	}
	x, err := codec.Marshal(got.Interface())
	if err != nil {
		return // a map key is too large
	}
	if y, err := codec.Marshal(want.Interface()); err != nil || !bytes.Equal(x, y) {
		t.Fatalf("%v:\n%x\nbecomes %+v, by the model %+v", typ, b, got.Elem(), want.Elem())
	}
}

// library returns v as encoded by the msgpack library alone. It returns nil if a map value would
// have to be addressable, which the library does not support.
func library(t *testing.T, v any) (b []byte) {
	defer func() {
		if p := recover(); p != nil {
			require.Contains(t, fmt.Sprint(p), "reflect.Copy: uint8 != ")
			b = nil
		}
	}()
	var out bytes.Buffer
	enc := msgpack.NewEncoder(&out)
	enc.UseCompactInts(true)
	if err := enc.Encode(v); err != nil {
		require.ErrorContains(t, err, "non-addressable")
		return nil
	}
	return out.Bytes()
}

// inOrder returns b with the entries of every map sorted by their encoded bytes.
func inOrder(b []byte) []byte {
	c := b[0]
	isMap, isArray := c&0xf0 == 0x80 || c|1 == 0xdf, c&0xf0 == 0x90 || c|1 == 0xdd
	if !isMap && !isArray {
		return b
	}
	dec := msgpack.NewDecoder(bytes.NewReader(b))
	size := 1
	if c >= 0xdc {
		size = 3 + 2*int(c&1)
	}
	var entries [][]byte
	if isMap {
		n, _ := dec.DecodeMapLen()
		for range n {
			entries = append(entries, slices.Concat(inOrder(raw(dec)), inOrder(raw(dec))))
		}
		slices.SortFunc(entries, bytes.Compare)
	} else {
		n, _ := dec.DecodeArrayLen()
		for range n {
			entries = append(entries, inOrder(raw(dec)))
		}
	}
	return slices.Concat(b[:size:size], slices.Concat(entries...))
}

func TestCodec_IsTheLibraryAndTheModel(t *testing.T) {
	seed := long.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	for range long.N(t, long.Pick(400, 2500), 500_000) {
		in := make([]byte, r.IntN(400))
		for i := range in {
			in[i] = byte(r.Uint32())
		}
		damage := uint32(0)
		if r.IntN(2) == 0 {
			damage = r.Uint32()
		}
		checkCodec(t, uint16(r.Uint32()), uint8(r.Uint32()), damage, in)
	}
}

func FuzzCodec(f *testing.F) {
	for i := range 50 {
		r := rand.New(rand.NewPCG(uint64(i), 3))
		in := make([]byte, 20*i)
		for i := range in {
			in[i] = byte(r.Uint32())
		}
		f.Add(uint16(i), uint8(i), uint32(i%3)*r.Uint32(), in)
	}
	f.Fuzz(checkCodec)
}
