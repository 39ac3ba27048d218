package graph

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A selfEncoded has its type argument in its stored name.
type selfEncoded[T any] struct{}

func (selfEncoded[T]) MarshalText() ([]byte, error) { return nil, nil }
func (*selfEncoded[T]) UnmarshalText([]byte) error  { return nil }

// Since Go 1.27, reflection calls json.RawMessage jsontext.Value.
func TestRawMessage_AsTypeArgument(t *testing.T) {
	shape := codec.Shape(reflect.TypeFor[selfEncoded[json.RawMessage]]())
	assert.Contains(t, shape, "selfEncoded[encoding/json.RawMessage]")

	earlier := strings.ReplaceAll(shape, "json.RawMessage", "json/jsontext.Value")
	changes, err := codec.CompareShapes(earlier, shape)
	require.NoError(t, err)
	assert.Empty(t, changes)
}

func TestRawMessage_InOpaqueType(t *testing.T) {
	// The type is opaque only if it is foreign, so no package counts as the application's.
	c := New(reflect.TypeFor[struct{}](), Options{})
	c.rules.own, c.rules.packages = nil, nil
	c.root = c.plan(reflect.TypeFor[struct{ Held selfEncoded[json.RawMessage] }](), "game")
	assert.Contains(t, c.Shape(), "selfEncoded[encoding/json.RawMessage]")

	earlier := strings.ReplaceAll(c.Shape(), "json.RawMessage", "json/jsontext.Value")
	losses, err := c.Losses([]string{earlier, c.Shape()})
	require.NoError(t, err)
	assert.Empty(t, losses)
}

func TestRawMessage_InConvertedType(t *testing.T) {
	type game struct{ Held any }
	ignore := func(_, _ any) error { return nil }
	for name, typ := range map[string]reflect.Type{
		"[1]json.RawMessage":                          reflect.TypeFor[[1]json.RawMessage](),
		"graph.selfEncoded[encoding/json.RawMessage]": reflect.TypeFor[selfEncoded[json.RawMessage]](),
	} {
		conversion := Conversion{Type: typ, Plain: reflect.TypeFor[int](), To: ignore, From: ignore}
		c := New(reflect.TypeFor[game](), Options{Conversions: []Conversion{conversion}})
		assert.Contains(t, c.Shape(), name)
		assert.NotContains(t, c.Shape(), "jsontext")

		for _, stored := range []string{name, typ.String()} {
			losses, err := c.Losses([]string{strings.ReplaceAll(c.Shape(), name, stored)})
			require.NoError(t, err)
			assert.Empty(t, losses, stored)

			held := map[string]any{codec.TypeKey: stored, valueKey: 0}
			doc, err := codec.Marshal(map[string]any{"Held": held})
			require.NoError(t, err)
			var g game
			require.NoError(t, c.Decode(doc, &g, new(Identities)), stored)
			assert.Equal(t, typ, reflect.TypeOf(g.Held))
		}
	}
}
