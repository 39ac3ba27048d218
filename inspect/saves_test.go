package inspect

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
)

func TestSummarize_LongChange(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	a := map[string]any{"Chat": strings.Repeat("x", 400), "Deck": make([]any, 50), "Score": int64(9)}
	b := map[string]any{"Chat": "", "Deck": []any{}, "Score": int64(0)}
	changes := display.NewReader(db).Changes(t.Context(), "game", display.Document{Stored: a, Text: a}, display.Document{Stored: b, Text: b})
	assert.Contains(t, summarize(changes), "x…; Deck[0]: null → (absent); Score: 9 → 0; …")
}
