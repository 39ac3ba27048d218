package kindnote

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/codec"
)

// randomField returns a random field type and a nonzero value of that type.
func randomField(r *rand.Rand, depth int) (reflect.Type, reflect.Value) {
	leaf := []any{int8(7), int(70_000), uint16(9), "text", 1.5, true, []byte{1}, []string{"a"}, map[string]int{"a": 1}}
	if depth == 0 || r.IntN(3) > 0 {
		v := reflect.ValueOf(leaf[r.IntN(len(leaf))])
		return v.Type(), v
	}
	v := randomStruct(r, depth-1)
	switch r.IntN(4) {
	case 0:
		s := reflect.MakeSlice(reflect.SliceOf(v.Type()), 0, 2)
		s = reflect.Append(s, v, v)
		return s.Type(), s
	case 1:
		m := reflect.MakeMap(reflect.MapOf(reflect.TypeFor[int](), v.Type()))
		m.SetMapIndex(reflect.ValueOf(3), v)
		return m.Type(), m
	case 2:
		p := reflect.New(v.Type())
		p.Elem().Set(v)
		return p.Type(), p
	}
	return v.Type(), v
}

// randomStruct returns a struct of a random type with the fields F0, F1, ..., none of which is
// zero.
func randomStruct(r *rand.Rand, depth int) reflect.Value {
	var fields []reflect.StructField
	var values []reflect.Value
	for i := range 1 + r.IntN(4) {
		t, v := randomField(r, depth)
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("F", i), Type: t})
		values = append(values, v)
	}
	s := reflect.New(reflect.StructOf(fields)).Elem()
	for i, v := range values {
		s.Field(i).Set(v)
	}
	return s
}

// edited returns t with some fields removed, renamed, added or retyped, at any depth.
func edited(r *rand.Rand, t reflect.Type) reflect.Type {
	switch t.Kind() {
	case reflect.Slice:
		return reflect.SliceOf(edited(r, t.Elem()))
	case reflect.Map:
		return reflect.MapOf(t.Key(), edited(r, t.Elem()))
	case reflect.Pointer:
		return reflect.PointerTo(edited(r, t.Elem()))
	case reflect.Struct:
	default:
		return t
	}
	var fields []reflect.StructField
	for f := range t.Fields() {
		switch r.IntN(16) {
		case 0:
			continue
		case 1:
			f.Name = "R" + f.Name
		case 2:
			f.Type, _ = randomField(r, 0)
		default:
			f.Type = edited(r, f.Type)
		}
		fields = append(fields, reflect.StructField{Name: f.Name, Type: f.Type})
	}
	if r.IntN(4) == 0 {
		added, _ := randomField(r, 0)
		fields = append(fields, reflect.StructField{Name: "New", Type: added})
	}
	return reflect.StructOf(fields)
}

// program stands for an application whose kind has no events or migrations.
type program struct {
	Fields
	state reflect.Type
}

func (p *program) reads(string, uint64) (string, reflect.Type) { return "", p.state }

func kindWithState(t reflect.Type, without ...string) *program {
	p := &program{Fields{Without: map[string]bool{}}, t}
	for _, f := range without {
		p.Without[f] = true
	}
	return p
}

// TestKindNote_AcceptedIsReadable makes random changes to random types. If Register would accept
// the new type, values of the old type must decode into it, losing only the fields that are listed
// in Without. If it would reject the type because fields are lost, it must accept it once they are
// listed.
func TestKindNote_AcceptedIsReadable(t *testing.T) {
	seed := long.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	accepted, refused, listed := 0, 0, 0
	rounds := long.Pick(600, 3000)
	for range rounds {
		old := randomStruct(r, 2)
		b, err := codec.Marshal(old.Interface())
		require.NoError(t, err)
		var n Note
		n.Add(1, old.Type(), nil)
		now := edited(r, old.Type())
		read := func(k *program) error {
			d := codec.Decoder{Drop: k.Dropper("k", "")}
			return d.Unmarshal(b, reflect.New(now).Interface())
		}
		k := kindWithState(now)
		lost, err := n.LostFields(k.reads, k.Without)
		require.NoError(t, err)
		if len(lost) == 0 {
			accepted++
			require.NoError(t, read(k), "seed %d: %v\n%v", seed, old.Type(), now)
			continue
		}
		refused++
		if slices.ContainsFunc(lost, func(f LostField) bool { return f.What == codec.Gone }) { // a retyped field may happen to hold this value
			require.Error(t, read(k), "seed %d: %v\n%v: %v", seed, old.Type(), now, lost)
		}
		var without []string
		for _, f := range lost {
			assert.Contains(t, f.Problem(), f.Path)
			if f.What == codec.Gone {
				without = append(without, f.String())
			}
		}
		k = kindWithState(now, without...)
		lost, err = n.LostFields(k.reads, k.Without)
		require.NoError(t, err)
		if len(lost) == 0 {
			listed++
			require.NoError(t, read(k), "seed %d: %v\n%v without %v", seed, old.Type(), now, without)
			without = slices.Delete(without, 0, 1)
			assert.Error(t, read(kindWithState(now, without...)), "seed %d", seed)
		}
	}
	assert.Greater(t, min(accepted, refused, listed), rounds/10, "seed %d", seed)
}

// TestKindNote_Numbers checks that each shape keeps its number, even if the application returns to
// that shape later or in a different version.
func TestKindNote_Numbers(t *testing.T) {
	var n Note
	types := []reflect.Type{reflect.TypeFor[struct{ A int }](), reflect.TypeFor[struct{ A, B int }](), reflect.TypeFor[struct{ A string }]()}
	for round := range 3 {
		for i, typ := range types {
			shape, changed := n.Add(uint64(1+round), typ, nil)
			assert.True(t, changed, "a new version of a shape")
			assert.EqualValues(t, i+1, shape)
			shape, changed = n.Add(uint64(1+round), typ, nil)
			assert.False(t, changed)
			assert.EqualValues(t, i+1, shape)
		}
	}
	assert.Len(t, n.Shapes, 3)
}

// A note with an unknown field is reported as newer, and one that cannot be decoded at all as
// corrupt.
func TestDecodeNote(t *testing.T) {
	b, err := codec.Marshal(Note{Number: 3, State: "int64", Events: map[string]string{"played": ""}})
	require.NoError(t, err)
	var n Note
	require.NoError(t, decodeNote(b, &n))
	require.Equal(t, uint32(3), n.Number)
	require.ErrorIs(t, decodeNote(b[:len(b)-1], &n), engine.ErrCorrupt)
	b, err = codec.Marshal(map[string]any{"Number": 3, "Colour": "blue"})
	require.NoError(t, err)
	err = decodeNote(b, &n)
	require.ErrorIs(t, err, engine.ErrNewer)
	require.NotErrorIs(t, err, engine.ErrCorrupt)
}

// A note is stored with the first write of its kind. It never overwrites a note that another
// process has stored since it was read.
func TestPending(t *testing.T) {
	ctx, eng := t.Context(), memory.New()
	var first, same, other Pending
	require.NoError(t, first.Add("game", &Note{Number: 1, Version: 5}))
	require.NoError(t, same.Add("game", &Note{Number: 1, Version: 5}))
	require.NoError(t, other.Add("game", &Note{Number: 1, Version: 6}))
	write := func(p *Pending, kind uint32) error {
		return p.Store(ctx, eng, []engine.Step{{Writes: []engine.Write{{Kind: kind}}}})
	}
	require.NoError(t, write(&first, 2))
	_, there, err := Read(ctx, eng, "game")
	require.NoError(t, err)
	require.False(t, there)

	require.NoError(t, write(&first, 1))
	require.NoError(t, write(&same, 1))
	err = write(&other, 1)
	require.ErrorIs(t, err, ErrChanged)
	require.ErrorIs(t, err, engine.ErrNothingStored)
	n, _, err := Read(ctx, eng, "game")
	require.NoError(t, err)
	require.EqualValues(t, 5, n.Version)
}
