package display

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// TestPath_Printed checks that each path in a list of differences selects its own difference.
func TestPath_Printed(t *testing.T) {
	type m = map[string]any
	states := func(n int) []any {
		odd := m{}
		for _, key := range []string{"", "a", "A", "a.b", "a b", `"]`, `\`, "a=b", "3", "-1", "1-2", "é", "\x1b\n\xff", "$$ref", "(state)", "rank#1"} {
			odd[key] = n
		}
		return []any{n, []int{0, n}, odd, m{
			"Odd": odd, "Seats": map[int]int{-1: n}, "Large": map[uint64]int{1: n, 1 << 63: n}, "Cells": []byte{0, 0, byte(n)},
			"Card": m{"$type": "ace", "$value": m{"N": n}}, "$objects": map[int]any{4: m{"N": n}},
		}}
	}
	document := func(v any) Document {
		doc, err := codec.Normalize(v)
		require.NoError(t, err)
		return Document{doc, doc}
	}
	for _, s := range []schema{{}, {kept: true}, {kept: true, fields: map[string]bool{"N": true}}} {
		for i, state := range states(1) {
			a, b := document(state), document(states(2)[i])
			selected := func(text string) []Change {
				p, err := fieldpath.Parse(text)
				require.NoError(t, err, text)
				return (&Field{history: &History{comparer: newComparer(s)}, path: p, nearest: absent{}}).compare(a, b)
			}
			changes := newComparer(s).changes(a, b)
			require.NotEmpty(t, changes)
			for _, c := range changes {
				assert.Equal(t, c.Line, Join(selected(c.path)))
			}
			for _, line := range Diff(a, b, 100) {
				assert.Len(t, selected(strings.TrimSuffix(line, ": 1 != 2")), 1, line)
			}
		}
	}
}
