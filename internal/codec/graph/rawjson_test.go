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
var (
	nativeName = reflect.TypeFor[selfEncoded[json.RawMessage]]().String()
	bothNames  = []string{"graph.selfEncoded[encoding/json.RawMessage]", "graph.selfEncoded[encoding/json/jsontext.Value]"}
)

func TestRawMessage_AsTypeArgument(t *testing.T) {
	shape := codec.Shape(reflect.TypeFor[selfEncoded[json.RawMessage]]())
	assert.Contains(t, shape, nativeName)
	for _, name := range bothNames {
		changes, err := codec.CompareShapes(strings.ReplaceAll(shape, nativeName, name), shape)
		require.NoError(t, err)
		assert.Empty(t, changes, name)
	}
}

func TestRawMessage_InOpaqueType(t *testing.T) {
	// The type is opaque only if it is foreign, so no package counts as the application's.
	c := New(reflect.TypeFor[struct{}](), Options{})
	c.rules.own, c.rules.packages = nil, nil
	c.root = c.plan(reflect.TypeFor[struct{ Held selfEncoded[json.RawMessage] }](), "game")
	assert.Contains(t, c.Shape(), nativeName)
	for _, name := range bothNames {
		losses, err := c.Losses([]string{strings.ReplaceAll(c.Shape(), nativeName, name)})
		require.NoError(t, err)
		assert.Empty(t, losses, name)
	}
}

func TestRawMessage_InConvertedType(t *testing.T) {
	type game struct{ Held any }
	ignore := func(_, _ any) error { return nil }
	for typ, names := range map[reflect.Type][]string{
		reflect.TypeFor[[1]json.RawMessage]():           {"[1]json.RawMessage", "[1]jsontext.Value"},
		reflect.TypeFor[selfEncoded[json.RawMessage]](): bothNames,
	} {
		name := typ.String()
		conversion := Conversion{Type: typ, Plain: reflect.TypeFor[int](), To: ignore, From: ignore}
		c := New(reflect.TypeFor[game](), Options{Conversions: []Conversion{conversion}})
		assert.Contains(t, c.Shape(), name)
		assert.NotEqual(t, strings.Contains(c.Shape(), names[0]), strings.Contains(c.Shape(), names[1]))

		for _, stored := range names {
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

func TestRawMessage_ReusedField(t *testing.T) {
	ignore := func(_, _ any) error { return nil }
	convertedTo := func(plain any) *Codec {
		typ := reflect.TypeFor[selfEncoded[json.RawMessage]]()
		conversion := Conversion{Type: typ, Plain: reflect.TypeOf(plain), To: ignore, From: ignore}
		return New(reflect.TypeFor[struct{ Held any }](), Options{Conversions: []Conversion{conversion}})
	}
	with, without := convertedTo(struct{ A, B int }{}), convertedTo(struct{ A int }{})
	for _, name := range bothNames {
		reused, err := with.ReusedFields(strings.ReplaceAll(with.Shape(), nativeName, name), without.Shape())
		require.NoError(t, err)
		assert.Len(t, reused, 1, name)
	}
}
