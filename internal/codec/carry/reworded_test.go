package carry

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A stored message loses the redacted name and nothing else, or is refused.
func TestInto_Reworded(t *testing.T) {
	doc := func(v any) []byte {
		b, err := codec.Marshal([]any{v, "Bob"})
		require.NoError(t, err)
		return b
	}
	var refused any
	for _, c := range []struct {
		name                        string
		stored, before, after, want any
	}{
		{"Ann", "Ann scored 3", "30 for Ann", "30 for X", "X scored 3"},
		{"Zoë", "Zoë moved", "by Zoë", "by X", "X moved"},
		{"Player1", "Player Player1 moved", "Player Player1 has moved", "Player X has moved", "Player X moved"},
		{"Ann", "Bob won", "Ann wins", "X wins", "Bob won"},
		{"Ann", "Bob", "Ann", "X", "Bob"},
		{"Ann", "Ann Lee has 3", "Ann Lee has 30", "Ann Lee has 30", "Ann Lee has 3"},
		{"Ann", "Ann beat Ann Lee", "Ann Lee is out", "Ann Lee is out", refused},
		{"Ann", "Ann Lee lost", "Ann beat Ann Lee", "X beat Ann Lee", refused},
		{"Ann", "Ann won, go Ann", "Ann won", "X won", refused},
		{"Ann", "ANN moved", "Ann has moved", "X has moved", refused},
		{"Ann", "Anns Zug", "Zug von Ann", "Zug von X", refused},
		{"Annabel", "Anna. moved", "moved", "moved", refused},
		{"田中太郎", "田中さんは3点", "3点", "3点", refused},
		{"3", "Bob has 3", "3 has 30", "X has 30", refused},
		{"Ann", []any{"start", "ANN moved"}, []any{"Ann moved"}, []any{"X moved"}, refused},
		{"Ann", map[string]any{"ANN": 3}, map[string]any{"Ann": 3}, map[string]any{"X": 3}, refused},
	} {
		var changes Changes
		require.NoError(t, changes.Learn(doc(c.name), doc("X")))
		got, err := changes.Into(doc(c.stored), doc(c.before), doc(c.after), true)
		if c.want == refused {
			assert.Error(t, err, c.stored)
		} else if assert.NoError(t, err, c.stored) {
			assert.Equal(t, string(doc(c.want)), string(got))
		}
	}
}
