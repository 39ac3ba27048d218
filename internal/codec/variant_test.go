//go:build slow

//lint:file-ignore U1000 reflection reads the fields

package codec_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

type (
	effect interface{ effect() }
	burn   struct {
		Damage int
		Until  time.Time
		Marks  []int
	}
	combo struct {
		Parts []effect
		Extra any
	}
	stun    int8
	series  []effect
	hexed   struct{ secret int }
	unknown struct{}

	spellbook struct {
		Hand  []effect
		Last  effect `msgpack:",omitempty"`
		Ptr   *effect
		Any   any
		Notes map[string]any
	}
)

func (burn) effect()    {}
func (*combo) effect()  {}
func (stun) effect()    {}
func (series) effect()  {}
func (hexed) effect()   {}
func (unknown) effect() {}

var effects = map[string]any{"burn": burn{}, "combo": &combo{}, "stun": stun(0), "chain": series{}, "sealed": &codec.Sealed{}}

func tagged(name string, value any) map[string]any {
	return map[string]any{"$type": name, "$value": value}
}

func newSpellbook() *spellbook {
	var none effect = series(nil)
	return &spellbook{
		Hand:  []effect{burn{Damage: 3}, nil, (*combo)(nil), &combo{Parts: []effect{stun(1)}, Extra: stun(2)}},
		Last:  stun(0),
		Ptr:   &none,
		Any:   []any{codec.NewSealed("s"), map[int64]any{1: series{stun(3)}}},
		Notes: map[string]any{"$type": "stun", "$value": stun(4)},
	}
}

func TestVariants_RoundTrip(t *testing.T) {
	codec.UseTypes(t, effects)
	want := newSpellbook()
	require.Empty(t, codec.Problems(reflect.TypeOf(want)))
	assert.Equal(t, want, reloaded(t, reflect.ValueOf(want)).Interface())
	require.NoError(t, codec.SettlerOf(reflect.TypeFor[spellbook]()).Settle(want))
	assert.Equal(t, newSpellbook(), want)

	b, err := codec.Marshal(struct{ E effect }{stun(5)})
	require.NoError(t, err)
	assert.Equal(t, "\x81\xa1E\x82\xa5$type\xa4stun\xa6$value\x05", string(b))

	root, err := codec.Normalize(stun(5))
	require.NoError(t, err)
	assert.Equal(t, int64(5), root, "a value that is not in an interface has no tag")
}

// TestVariants_NothingRegistered checks the behavior that applications without registered types
// rely on. Registering the types that documents consist of has no effect either.
func TestVariants_NothingRegistered(t *testing.T) {
	for _, types := range []map[string]any{nil, {"stun": 0, "list": []any{}, "time": time.Time{}}} {
		codec.UseTypes(t, types)
		type state struct{ A, B any }
		v := &state{A: tagged("stun", int64(1)), B: []any{stun(2), 3}}
		require.NoError(t, codec.SettlerOf(reflect.TypeFor[state]()).Settle(v))
		assert.Equal(t, &state{A: tagged("stun", int64(1)), B: []any{int64(2), int64(3)}}, v)
		assert.Equal(t, v, reloaded(t, reflect.ValueOf(v)).Interface())
		assert.Equal(t, "{A:any B:any}", shapeFor[state]())
	}
}

func TestVariants_DocumentsOnly(t *testing.T) {
	type plain map[string]any
	codec.DocumentsOnly[reflect.TypeFor[plain]()] = true
	codec.UseTypes(t, effects)
	v := &plain{"e": stun(1)}
	back := reloaded(t, reflect.ValueOf(v)).Interface()
	require.NoError(t, codec.SettlerOf(reflect.TypeFor[plain]()).Settle(v))
	assert.Equal(t, &plain{"e": tagged("stun", int64(1))}, v)
	assert.Equal(t, v, back)
	assert.Equal(t, "map[string]any", shapeFor[plain]())
}

func TestVariants_Settle(t *testing.T) {
	codec.UseTypes(t, nil)
	s := codec.SettlerOf(reflect.TypeFor[spellbook]()) // It must notice later registrations.
	codec.UseTypes(t, effects)

	marks, at := []int{1, 2}, time.Unix(5, 0)
	v := &spellbook{
		Hand: []effect{burn{Until: at.In(time.FixedZone("east", 3600)), Marks: marks}, burn{Marks: marks}},
		Any:  []any{tagged("stun", 1), []effect{stun(2)}},
	}
	require.NoError(t, s.Settle(v))
	v.Hand[1].(burn).Marks[0] = 9
	assert.Equal(t, burn{Until: at.UTC(), Marks: []int{1, 2}}, v.Hand[0])
	assert.Equal(t, []any{stun(1), []any{stun(2)}}, v.Any)

	shared, cyclic := &combo{}, &combo{}
	cyclic.Parts = []effect{cyclic}
	for want, v := range map[string]*spellbook{
		"Any.(combo) is the same pointer as Hand[0].(combo)":         {Hand: []effect{shared}, Any: shared},
		"Last.(combo).Parts[0].(combo) is the same pointer as Last.": {Last: cyclic},
		"the stored number does not fit codec_test.stun":             {Any: tagged("stun", 300)},
	} {
		assert.ErrorContains(t, s.Check(v), want)
	}
	_, err := codec.Marshal(&spellbook{Last: cyclic})
	assert.ErrorContains(t, err, "contains itself")
}

func TestVariants_Unregistered(t *testing.T) {
	codec.UseTypes(t, effects)
	for want, e := range map[string]effect{
		"holds a codec_test.unknown, which is not registered: call savepoint.RegisterType": unknown{},
		"holds a *codec_test.burn, but only codec_test.burn is registered":                 &burn{},
	} {
		v := &spellbook{Hand: []effect{&combo{Parts: []effect{e}}}}
		_, err := codec.Marshal(v)
		assert.ErrorContains(t, err, "Hand[0].(combo).Parts[0]: the interface "+want)
		assert.ErrorContains(t, codec.SettlerOf(reflect.TypeFor[spellbook]()).Settle(v), "Hand[0].(combo).Parts[0] "+want)
	}
}

// A registered type that only package keep can store must not prevent the registration of a kind
// that contains an any.
func TestVariants_WithProblems(t *testing.T) {
	codec.UseTypes(t, map[string]any{"hexed": hexed{}})
	problems := problemsOf[struct{ E effect }]()
	require.Len(t, problems, 1)
	assert.Contains(t, problems[0], "E.(hexed).secret: unexported")

	type state struct{ A any }
	assert.Empty(t, problemsOf[state]())
	assert.Equal(t, "{A:any}", shapeFor[state]())
	_, err := codec.Marshal(state{hexed{1}})
	assert.ErrorContains(t, err, "hexed.secret: unexported")
	assert.ErrorContains(t, codec.SettlerOf(reflect.TypeFor[state]()).Settle(&state{hexed{1}}), "hexed.secret: unexported")
}

func TestVariants_Decode(t *testing.T) {
	codec.UseTypes(t, effects)
	decode := func(doc map[string]any, v any, without ...string) error {
		b, err := codec.Marshal(doc)
		require.NoError(t, err)
		d := codec.Decoder{Drop: func(path string) bool { return len(without) > 0 && path == without[0] }}
		return d.Unmarshal(b, v)
	}
	var v spellbook
	gone := map[string]any{"Hand": []any{tagged("gone", 1), stun(1)}, "Any": tagged("gone", 1)}
	assert.ErrorContains(t, decode(gone, &v), `Hand[0]: the stored type "gone" is not registered`)
	require.NoError(t, decode(gone, &v, "(gone)"))
	assert.Equal(t, spellbook{Hand: []effect{nil, stun(1)}, Any: tagged("gone", int64(1))}, v)

	old := tagged("burn", map[string]any{"Damage": 1, "Heat": 2})
	lost := map[string]any{"Last": tagged("chain", []any{old}), "Any": []any{old}}
	assert.ErrorContains(t, decode(lost, &v), "Any.(burn).Heat: stored, but")
	require.NoError(t, decode(lost, &v, "(burn).Heat"))
	assert.Equal(t, spellbook{Last: series{burn{Damage: 1}}, Any: []any{burn{Damage: 1}}}, v)

	assert.ErrorContains(t, decode(map[string]any{"Last": 3}, &v), `keys "$type" and "$value"`)
	assert.ErrorContains(t, decode(map[string]any{"Last": codec.NewSealed("s")}, &v), "does not implement")

	// A migration may put values of registered types where the new type has no interface.
	type concrete struct {
		B burn
		P *burn
		L []stun
		M map[string]combo
	}
	var c concrete
	require.NoError(t, decode(map[string]any{"B": burn{Damage: 1}, "P": burn{Damage: 2}, "L": []any{stun(3)}, "M": map[string]any{"k": &combo{}}}, &c))
	assert.Equal(t, concrete{burn{Damage: 1}, &burn{Damage: 2}, []stun{3}, map[string]combo{"k": {}}}, c)
	assert.Error(t, decode(map[string]any{"B": &combo{}}, &c))
}

type (
	burnWithoutMarks struct {
		Damage int8
		Until  time.Time
	}
	generatedHolder struct {
		E effect
		A any
		M map[bool]int
	}
)

func (burnWithoutMarks) effect() {}

func (*generatedHolder) MarshalMsg(b []byte) ([]byte, error) { return append(b, 0xc0), nil }
func (*generatedHolder) UnmarshalMsg([]byte) ([]byte, error) { return nil, nil }

func TestVariants_Shapes(t *testing.T) {
	with := func(types map[string]any) string {
		codec.UseTypes(t, types)
		return shapeFor[spellbook]()
	}
	all := with(effects)
	assert.Contains(t, shapeFor[generatedHolder](), "{A:any E:interface(github.com/liap-tui/savepoint/internal/codec_test.effect) M:map[bool]int64}",
		"a type with MarshalMsg keeps the shape that earlier releases stored")
	assert.NoError(t, codec.SettlerOf(reflect.TypeFor[generatedHolder]()).Check(&generatedHolder{E: unknown{}}))

	few := with(map[string]any{"stun": stun(0), `é "}`: series{}})
	assert.Equal(t, `{E:oneof{"stun":int8 "\u00e9 \"}":[]#2}}`, shapeFor[struct{ E effect }]())
	assert.Equal(t, []string{`gone (é "})`}, changesOf(t, few, all))

	changed := with(map[string]any{"burn": burnWithoutMarks{}, "combo": &combo{}, "chain": series{}, "sealed": &codec.Sealed{}})
	assert.ElementsMatch(t, []string{"retyped (burn).Damage", "gone (burn).Marks", "gone (stun)"}, changesOf(t, all, changed))

	assert.Empty(t, changesOf(t, "any", `any{"a":int8}`))
	assert.Empty(t, changesOf(t, `oneof{"a":int8}`, `any{"a":int8}`))
	assert.Equal(t, []string{"gone (a)"}, changesOf(t, `any{"a":int8}`, "any"))
	assert.Equal(t, []string{"retyped "}, changesOf(t, `any{"a":int8}`, `oneof{"a":int8}`))
	assert.Equal(t, []string{"retyped "}, changesOf(t, `int8`, `oneof{"a":int8}`))
}

func TestVariants_Memory(t *testing.T) {
	codec.UseTypes(t, effects)
	assert.Greater(t, codec.MemoryOf(&spellbook{Last: burn{Marks: make([]int, 10_000)}}), int64(10_000))
}

// FuzzVariants checks that any bytes are rejected or decode to a value that survives a round trip.
func FuzzVariants(f *testing.F) {
	codec.UseTypes(f, effects)
	b, err := codec.Marshal(newSpellbook())
	require.NoError(f, err)
	f.Add(b)
	f.Add([]byte("\x81\xa4Last\x82\xa6$value\x05\xa5$type\xa4stun"))
	f.Fuzz(func(t *testing.T, b []byte) {
		v := new(spellbook)
		if codec.Unmarshal(b, v) != nil {
			return
		}
		again, err := codec.Marshal(v)
		if err != nil { // The adapter rejects some texts on purpose.
			require.ErrorContains(t, err, "codec.sealedText")
			return
		}
		back := new(spellbook)
		require.NoError(t, codec.Unmarshal(again, back))
		require.True(t, codec.Equal(v, back), "%q", codec.Diff(v, back, 5))
	})
}
