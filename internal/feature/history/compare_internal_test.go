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

func TestDiffersInKept(t *testing.T) {
	type fields = map[string]any
	const one, two = int64(1), int64(2)
	for name, c := range map[string]struct {
		stored, full, other any
		want                bool
	}{
		"equal":           {fields{"A": one}, fields{"A": one}, fields{"A": one}, false},
		"kept field":      {fields{"A": one}, fields{"A": one, "B": one}, fields{"A": two, "B": one}, true},
		"added field":     {fields{"A": one}, fields{"A": one, "B": one}, fields{"A": one, "B": two}, false},
		"omitted field":   {fields{}, fields{}, fields{"B": two}, false},
		"zero":            {fields{"A": 0.0, "B": nil}, fields{"A": 0.0, "B": nil}, fields{"A": 1e-17, "B": one}, false},
		"migrated value":  {fields{"A": one}, fields{"A": two}, fields{"A": one}, false},
		"signed key":      {map[int64]any{1: one}, map[int64]any{1: one}, map[int64]any{}, true},
		"unsigned key":    {map[uint64]any{1: one}, map[uint64]any{1: one}, map[uint64]any{1: two}, true},
		"element":         {[]any{one, one}, []any{two, one}, []any{two, two}, true},
		"length":          {[]any{one}, []any{one}, nil, true},
		"migrated length": {[]any{one}, []any{one, two}, []any{two}, false},
		"migrated type":   {one, []any{}, []any{two}, false},
	} {
		assert.Equal(t, c.want, differsInKept(c.stored, c.full, c.other), name)
	}
}
