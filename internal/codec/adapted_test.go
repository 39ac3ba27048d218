package codec

import (
	"errors"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// sealed is stored by an adapter. Its encoding methods must never be called.
type sealed struct {
	text  string
	cache int
}

func (*sealed) MarshalText() ([]byte, error)      { panic("MarshalText") }
func (*sealed) MarshalMsg([]byte) ([]byte, error) { panic("MarshalMsg") }

func init() {
	AddAdapter(&Adapter{
		Handles: func(t reflect.Type) bool { return t == reflect.TypeFor[sealed]() },
		ToDocument: func(ptr any) (any, error) {
			switch text := ptr.(*sealed).text; text {
			case "error":
				return nil, errors.New("no document")
			case "nil":
				return nil, nil
			default:
				return map[string]any{"text": text}, nil
			}
		},
		FromDocument: func(doc, ptr any) error {
			ptr.(*sealed).text = doc.(map[string]any)["text"].(string)
			return nil
		},
	})
}

type sealedHolder struct {
	Value sealed
	Ptr   *sealed
	None  *sealed
	List  []*sealed
	Map   map[string]sealed
	Empty sealed `msgpack:",omitempty"`
}

func TestAdapter_RoundTrip(t *testing.T) {
	for _, want := range []any{
		&sealed{text: "root"},
		&sealedHolder{Value: sealed{text: "a"}, Ptr: &sealed{}, List: []*sealed{{text: "b"}, nil}, Map: map[string]sealed{"k": {text: "c"}}},
	} {
		typ := reflect.TypeOf(want).Elem()
		require.Empty(t, Problems(typ))
		b, err := Marshal(want)
		require.NoError(t, err)
		byValue, err := Marshal(reflect.ValueOf(want).Elem().Interface())
		require.NoError(t, err)
		require.Equal(t, b, byValue)
		got := reflect.New(typ).Interface()
		require.NoError(t, Unmarshal(b, got))
		require.Equal(t, want, got)

		doc, err := Document(b)
		require.NoError(t, err)
		normalized, err := Normalize(want)
		require.NoError(t, err)
		require.Equal(t, doc, normalized)
	}
}

func TestAdapter_IsOpaque(t *testing.T) {
	const name = "opaque(github.com/liap-tui/savepoint/internal/codec.sealed)"
	require.Equal(t, name, Shape(reflect.TypeFor[sealed]()))
	require.Equal(t, "[]*"+name, Shape(reflect.TypeFor[[]*sealed]()))
	require.Nil(t, SettlerOf(reflect.TypeFor[sealed]()))

	plain, err := Marshal(sealedHolder{})
	require.NoError(t, err)
	cached, err := Marshal(sealedHolder{Empty: sealed{cache: 1}})
	require.NoError(t, err)
	require.Equal(t, plain, cached)

	p := &sealed{}
	err = SettlerOf(reflect.TypeFor[sealedHolder]()).Check(&sealedHolder{Ptr: p, List: []*sealed{p}})
	require.ErrorContains(t, err, "List[0] is the same pointer as Ptr")
}

func TestAdapter_Errors(t *testing.T) {
	_, err := Marshal(sealedHolder{List: []*sealed{{text: "error"}}})
	require.ErrorContains(t, err, "List[0]: codec.sealed: no document")
	_, err = Marshal(sealedHolder{Ptr: &sealed{text: "nil"}})
	require.ErrorContains(t, err, "Ptr: codec.sealed: its adapter converts the value to nil")

	b, err := Marshal(map[string]any{"Ptr": 7})
	require.NoError(t, err)
	require.ErrorContains(t, Unmarshal(b, new(sealedHolder)), "Ptr: panic")
}
