package inspect_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// The views show the records in the file, and say that others are missing.
func TestViews_MentionRemovedRecords(t *testing.T) {
	db, s := tables(t)
	bet(t, s, "a", 5)
	_, err := s.Fork(t.Context(), "a", savepoint.Latest(), "fork")
	require.NoError(t, err)
	_, err = s.Compact(t.Context(), "a", savepoint.AtSeq(3))
	require.NoError(t, err)
	h := inspect.Handler(db, inspect.Options{})

	type list struct {
		Records []any
		Damaged []string
	}
	for _, view := range []string{"records", "download"} {
		got := decodeResponse[list](t, get(h, view, "kind", "tables", "id", "a"))
		assert.Len(t, got.Records, 2, view)
		require.Len(t, got.Damaged, 1, view)
		assert.Contains(t, got.Damaged[0], "the log starts after record 3", view)
		assert.Empty(t, decodeResponse[list](t, get(h, view, "kind", "tables", "id", "fork")).Damaged, view)
	}
	days := decodeResponse[struct {
		Compacted, Lost int
		All             struct{ Records int }
	}](t, get(h, "days"))
	assert.Equal(t, []int{1, 0, 3}, []int{days.Compacted, days.Lost, days.All.Records})
}
