package write_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

type resized struct{ Cells int }

func (e resized) Apply(s *tally.State, _ savepoint.Meta) error {
	s.Last = make([]int64, e.Cells)
	return nil
}

// Small states are rarely measured, but one small event can make such a state large.
func TestCache_CountsSuddenGrowth(t *testing.T) {
	kind := savepoint.Kind[tally.State]{Name: "board", Events: savepoint.Events[tally.State]{"resized": resized{}}, Unrecorded: true}
	boards := dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, kind)
	dbtest.AppendAll(t, boards, "g", resized{1}, resized{2}, resized{100_000})
	require.Greater(t, dbtest.CacheStats(boards.DB()).LiveBytes, int64(800_000))
}
