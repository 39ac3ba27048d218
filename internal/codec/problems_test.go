//lint:file-ignore U1000 reflection reads the fields

package codec_test

import (
	"encoding"
	"fmt"
	"math/big"
	"net/netip"
	"reflect"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/internal/codec"
)

type (
	hidden   struct{ A, b int }
	explicit struct {
		A int
		b int `msgpack:"-"`
		C int `msgpack:"-"`
		_ int
	}
	onlyHidden struct{ a int }
	embedding  struct{ hidden }
	mutexed    struct {
		sync.Mutex
		A int
	}
	selfEmbedding struct {
		*selfEmbedding
		A int
	}
	ptrEmbedding struct {
		*Base2
		A int
	}
	Base2      struct{ ID int }
	unexported struct {
		*base
		A int
	}
	stringName    string
	embedsScalar  struct{ stringName }
	ExportedName  string
	embedsScalar2 struct{ ExportedName }
	twoNames      struct {
		A int `msgpack:"x"`
		B int `msgpack:"x"`
	}
	aliased struct {
		A int
		B int `msgpack:"b,alias:A"`
	}
	afterEmbed struct {
		Base2
		ID string
	}
	beforeEmbed struct {
		ID string
		Base2
	}
	inlined struct {
		ID    string
		Base2 `msgpack:",inline"`
	}
	inlinedPtr struct {
		*Base2 `msgpack:",inline"`
	}
	nameOfEmbed struct {
		B int `msgpack:"Base2"`
		Base2
	}
	nameOfSpread struct {
		Base2
		B int `msgpack:"Base2"`
	}
	interned struct {
		A string `msgpack:",intern"`
	}
	omitted struct {
		A any `msgpack:",omitempty"`
	}
	allOmitted struct {
		_msgpack struct{} `msgpack:",omitempty"`
		A        any
	}
	encodeOnly struct{ A int }
	decodeOnly struct{ A int }
	crossed    struct{ A int }
	withTime   struct {
		time.Time
		A int
	}
	withOwn struct {
		time.Time
		A int
	}
	tree          []tree
	loop          map[string]loop
	holder[T any] struct{ F T }
)

func (encodeOnly) MarshalText() ([]byte, error) { return nil, nil }
func (*decodeOnly) UnmarshalText([]byte) error  { return nil }
func (crossed) MarshalBinary() ([]byte, error)  { return nil, nil }
func (*crossed) UnmarshalText([]byte) error     { return nil }
func (withOwn) MarshalBinary() ([]byte, error)  { return []byte{1}, nil }
func (*withOwn) UnmarshalBinary([]byte) error   { return nil }

type suitKey int

func (suitKey) MarshalText() ([]byte, error) { return []byte("suit"), nil }
func (*suitKey) UnmarshalText([]byte) error  { return nil }

type halfGenerated struct{ A int }

func (halfGenerated) MarshalMsg(b []byte) ([]byte, error) { return b, nil }

type embedsGenerated struct {
	generated
	B int
}

func problemsOf[T any]() []string { return codec.Problems(reflect.TypeFor[T]()) }

// twoValues encodes itself as two values, like the example in the msgpack documentation.
type twoValues struct{ x, y int }

func (p *twoValues) EncodeMsgpack(e *msgpack.Encoder) error { return e.EncodeMulti(p.x, p.y) }
func (p *twoValues) DecodeMsgpack(d *msgpack.Decoder) error { return d.DecodeMulti(&p.x, &p.y) }

// twoRaw writes its bytes verbatim, so its zero value writes nothing.
type twoRaw struct{ b []byte }

func (p twoRaw) MarshalMsgpack() ([]byte, error)  { return p.b, nil }
func (p *twoRaw) UnmarshalMsgpack(b []byte) error { p.b = b; return nil }

// TestProblems_TwoValues checks that a type that encodes itself as several values is rejected
// before it is ever written.
func TestProblems_TwoValues(t *testing.T) {
	const text = " (EncodeMsgpack writes 2 values): an encoding method must write exactly one value; write an array: call EncodeArrayLen before the values"
	assert.Equal(t, []string{"twoValues" + text}, problemsOf[twoValues]())
	assert.Equal(t, []string{"(value).At" + text}, problemsOf[struct{ At *twoValues }]())
	assert.Equal(t, []string{"(value).All[][]" + text}, problemsOf[struct{ All map[string][]twoValues }]())
	assert.Empty(t, problemsOf[struct{ At twoRaw }](), "what it writes for other values is not known")
	_, err := codec.Marshal(twoRaw{[]byte{1, 0x92, 2, 3, 4}})
	assert.ErrorContains(t, err, "MarshalMsgpack wrote 3 values")
}

func TestProblems(t *testing.T) {
	const hiddenText = ": unexported fields are not stored"
	for _, tt := range []struct {
		got  []string
		want []string
	}{
		{problemsOf[hidden](), []string{"hidden.b" + hiddenText}},
		{problemsOf[*hidden](), []string{"hidden.b" + hiddenText}},
		{problemsOf[holder[map[int][]*hidden]](), []string{"holder[map[int][]*github.com/liap-tui/savepoint/internal/codec_test.hidden].F[][].b" + hiddenText}},
		{problemsOf[[]hidden](), []string{"(value)[].b" + hiddenText}},
		{problemsOf[struct{ H [2]hidden }](), []string{"(value).H[].b" + hiddenText}},
		{problemsOf[struct{ A, B hidden }](), []string{"(value).A.b" + hiddenText}},
		{problemsOf[embedding](), []string{"embedding.hidden.b" + hiddenText}},
		{problemsOf[onlyHidden](), []string{"onlyHidden.a" + hiddenText}},
		{problemsOf[struct{ M sync.Mutex }](), []string{"(value).M (sync.Mutex): locks"}},
		{problemsOf[mutexed](), []string{"mutexed.Mutex (sync.Mutex): locks"}},
		{problemsOf[struct{ C chan int }](), []string{"(value).C (chan int): channels"}},
		{problemsOf[struct{ C func() }](), []string{"(value).C (func()): channels and functions"}},
		{problemsOf[struct{ C complex64 }](), []string{"(value).C (complex64): complex"}},
		{problemsOf[struct{ C []complex128 }](), []string{"(value).C[] (complex128): complex"}},
		{problemsOf[struct{ C unsafe.Pointer }](), []string{"(value).C (unsafe.Pointer): memory addresses"}},
		{problemsOf[struct{ C uintptr }](), []string{"(value).C (uintptr): memory addresses"}},
		{problemsOf[struct{ C error }](), []string{"(value).C (error): an error cannot"}},
		{problemsOf[struct{ C fmt.Stringer }](), []string{"(value).C (fmt.Stringer): no registered type"}},
		{problemsOf[struct{ C encoding.TextMarshaler }](), []string{"(value).C (encoding.TextMarshaler): no registered type"}},
		{problemsOf[struct{ C **int }](), []string{"(value).C (**int): a pointer to a nil pointer"}},
		{problemsOf[selfEmbedding](), []string{"selfEmbedding.selfEmbedding: an embedded pointer"}},
		{problemsOf[ptrEmbedding](), []string{"ptrEmbedding.Base2: an embedded pointer"}},
		{problemsOf[unexported](), []string{"unexported.base: an embedded pointer"}},
		{problemsOf[embedsScalar](), []string{"embedsScalar.stringName: only structs can be embedded"}},
		{problemsOf[twoNames](), []string{`twoNames.B (stored as "x", like twoNames.A): two fields`}},
		{problemsOf[aliased](), []string{`aliased.B (stored as "A", like aliased.A)`}},
		{problemsOf[afterEmbed](), []string{`afterEmbed.ID (stored as "ID", like afterEmbed.Base2.ID)`}},
		{problemsOf[inlined](), []string{`inlined.Base2.ID (stored as "ID", like inlined.ID)`}},
		{problemsOf[inlinedPtr](), []string{"inlinedPtr.Base2: only structs can be embedded"}},
		{problemsOf[nameOfEmbed](), []string{`nameOfEmbed.Base2 (stored as "Base2", like nameOfEmbed.B)`}},
		{problemsOf[interned](), []string{"interned.A: the tag option intern"}},
		{problemsOf[omitted](), []string{"omitted.A: with omitempty"}},
		{problemsOf[allOmitted](), []string{"allOmitted.A: with omitempty"}},
		{problemsOf[encodeOnly](), []string{"encodeOnly (has MarshalText but no UnmarshalText)"}},
		{problemsOf[decodeOnly](), []string{"decodeOnly (has UnmarshalText but no MarshalText)"}},
		{problemsOf[crossed](), []string{"crossed (has MarshalBinary and UnmarshalText, but needs both MarshalBinary and UnmarshalBinary)"}},
		{problemsOf[withTime](), []string{"withTime (inherits MarshalBinary from Time)"}},
		{problemsOf[halfGenerated](), []string{"halfGenerated (has MarshalMsg but no UnmarshalMsg)"}},
		{problemsOf[embedsGenerated](), []string{"embedsGenerated (inherits MarshalMsg from generated)"}},
		{problemsOf[struct{ M map[any]int }](), []string{"(value).M (key interface {}): the map's keys"}},
		{problemsOf[struct{ M map[*int]int }](), []string{"(value).M (key *int): the map's keys"}},
		{problemsOf[struct{ M map[time.Time]int }](), nil},
		{problemsOf[struct{ M map[point]int }](), nil},
		{problemsOf[struct{ M map[bool]int }](), nil},
		{problemsOf[struct{ M map[float64]int }](), nil},
		{problemsOf[struct{ M map[suitKey]int }](), nil},
		{problemsOf[struct{ M []map[string]map[[1]any]int }](), []string{"(value).M[][] (key [1]interface {})"}},
		{problemsOf[struct {
			A chan int
			B hidden
			C map[*int]func()
		}](), []string{"(value).A (chan int), (value).C[] (func()):", "(value).B.b:", "(value).C (key *int):"}},

		// Types without problems.
		{problemsOf[everything](), nil}, {problemsOf[cardGame](), nil}, {problemsOf[nested](), nil}, {problemsOf[explicit](), nil}, {problemsOf[arrayed](), nil},
		{problemsOf[node](), nil}, {problemsOf[tree](), nil}, {problemsOf[loop](), nil}, {problemsOf[doc](), nil}, {problemsOf[any](), nil}, {problemsOf[int](), nil},
		{problemsOf[struct{}](), nil}, {problemsOf[nameOfSpread](), nil}, {problemsOf[time.Time](), nil}, {problemsOf[*time.Time](), nil}, {problemsOf[struct{ T []*time.Time }](), nil}, {problemsOf[beforeEmbed](), nil}, {problemsOf[embedsScalar2](), nil},
		{problemsOf[withOwn](), nil}, {problemsOf[generated](), nil}, {problemsOf[*pointerOnly](), nil}, {problemsOf[keeper](), nil}, {problemsOf[msgpack.RawMessage](), nil},
		{problemsOf[struct{ M map[string]*big.Int }](), nil}, {problemsOf[struct{ M map[string]big.Int }](), nil}, {problemsOf[struct{ M map[string][4]suit }](), nil}, {problemsOf[struct{ M map[string][]big.Int }](), nil}, {problemsOf[map[suit]netip.Addr](), nil},
		{problemsOf[struct {
			A int `msgpack:",omitempty"`
		}](), nil},
		{codec.Problems(nil), nil},
	} {
		if !assert.Len(t, tt.got, len(tt.want), "want %q, got %q", tt.want, tt.got) {
			continue
		}
		for i := range tt.want {
			assert.Contains(t, tt.got[i], tt.want[i])
		}
	}
}

// The problems that Problems reports are real: a value of each type, with all fields set, does not
// survive a round trip.
func TestProblems_AreReal(t *testing.T) {
	n := 1
	pn := (*int)(nil)
	for _, v := range []any{
		hidden{1, 2}, onlyHidden{1}, embedding{hidden{1, 2}}, struct{ C chan int }{}, struct{ C func() }{}, struct{ C complex64 }{}, struct{ C uintptr }{1},
		struct{ C error }{fmt.Errorf("x: %w", errSpilled)}, struct{ C fmt.Stringer }{time.Second}, struct{ C **int }{&pn},
		struct{ C unsafe.Pointer }{}, ptrEmbedding{A: 1}, unexported{A: 1}, unexported{base: &base{}, A: 1}, embedsScalar{"x"}, twoNames{1, 2}, aliased{1, 2}, afterEmbed{Base2{1}, "x"},
		inlined{"x", Base2{1}}, inlinedPtr{&Base2{1}}, nameOfEmbed{2, Base2{1}}, omitted{0}, allOmitted{A: false}, encodeOnly{1}, decodeOnly{1}, crossed{1},
		withTime{time.Unix(1, 0).UTC(), 5}, halfGenerated{1}, embedsGenerated{generated{Text: "a"}, 5},
		struct{ M map[any]int }{map[any]int{1: 1}}, struct{ M map[*int]int }{map[*int]int{&n: 1}},
	} {
		rt := reflect.TypeOf(v)
		require.NotEmpty(t, codec.Problems(rt), "%v", rt)
		b, err := codec.Marshal(v)
		if err != nil {
			continue
		}
		got := reflect.New(rt)
		if err := codec.Unmarshal(b, got.Interface()); err != nil {
			continue
		}
		assert.NotEqual(t, v, got.Elem().Interface(), "%v comes back", rt)
	}
}

// With the tag option intern, strings are wrong after decoding if a field between them is skipped.
func TestProblems_Intern(t *testing.T) {
	type before struct {
		Gone string `msgpack:",intern"`
		A    string `msgpack:",intern"`
		B    string `msgpack:",intern"`
	}
	type after struct {
		A string `msgpack:",intern"`
		B string `msgpack:",intern"`
	}
	b, err := msgpack.Marshal(before{"first", "second", "second"})
	require.NoError(t, err)
	var got after
	err = msgpack.Unmarshal(b, &got)
	assert.True(t, err != nil || got != (after{"second", "second"}), "the option works: allow it")
}
