package salvage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// TestSalvage_HighestSeq checks that the search for lost records ends at the highest seq.
func TestSalvage_HighestSeq(t *testing.T) {
	m := salvagedMachine{head: layout.Head{Seq: engine.All}}
	m.record.Gaps = record.Gaps{{From: 5, To: engine.All}}
	m.findLost()
	require.Equal(t, []LostRecords{{From: 1, To: 4}}, m.lost)

	block := foundVersion{foundValue: foundValue{seq: 1, last: engine.All}}
	require.Len(t, fillGaps(nil, []foundVersion{block}, 1, engine.All), 1)
}
