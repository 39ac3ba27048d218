package history

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/codec"
)

func TestDropTypes(t *testing.T) {
	type fields = map[string]any
	cup := func(value any) any { return fields{codec.TypeKey: "cup", codec.ValueKey: value} }
	for name, c := range map[string]struct{ stored, doc, want any }{
		"list":         {[]any{nil, cup(1)}, []any{cup(1), cup(2)}, []any{nil, cup(2)}},
		"signed key":   {map[int64]any{1: nil}, map[int64]any{1: cup(1)}, map[int64]any{1: nil}},
		"unsigned key": {map[uint64]any{1: nil}, map[uint64]any{1: cup(1)}, map[uint64]any{1: nil}},
		"nested":       {cup(nil), cup(cup(1)), cup(nil)},
		"omitted":      {fields{}, fields{"A": cup(1), "B": nil}, fields{"B": nil}},
		"pointer":      {nil, fields{"A": 1}, fields{"A": 1}},
	} {
		assert.Equal(t, c.want, dropTypes(c.stored, c.doc), name)
	}
}
