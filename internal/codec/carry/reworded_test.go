package carry

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A stored message loses the redacted name and nothing else, however the current rules word it.
func TestInto_Reworded(t *testing.T) {
	doc := func(text string) []byte {
		b, err := codec.Marshal([]any{text, "Ann Lee"})
		require.NoError(t, err)
		return b
	}
	for _, c := range []struct{ stored, before, after, want string }{
		{"Ann scored 3", "30 for Ann", "30 for X", "X scored 3"},
		{"Ann beat Anna, go Ann", "Ann: won, Ann!", "X: won, X!", "X beat Anna, go X"},
		{"ANN moved", "Ann has moved", "X has moved", "X moved"},
		{"Zoë moved", "by Zoë", "by Zoé", "Zoé moved"},
		{"Zoë moved", "Zoë has moved", " has moved", " moved"},
		{"Bob won", "Ann wins", "X wins", "Bob won"},
		{"Ann Lee", "Ann", "X", "Ann Lee"},
	} {
		var changes Changes
		require.NoError(t, changes.Learn(doc("Ann"), doc("X")))
		got, err := changes.Into(doc(c.stored), doc(c.before), doc(c.after))
		require.NoError(t, err, c.stored)
		assert.Equal(t, string(doc(c.want)), string(got))
	}
}
