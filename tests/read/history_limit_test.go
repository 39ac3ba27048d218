package read_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestLimit_ZeroIsAll reads more than a page of machines, records and snapshots with Limit 0. All
// are returned, although a Query returns them in pages.
func TestLimit_ZeroIsAll(t *testing.T) {
	const n = 250
	ctx := t.Context()
	k := table.Kind()
	k.Snapshot = savepoint.SnapshotPolicy{Events: 1, Keep: -1}
	s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), k)
	require.NoError(t, err)
	table.Note(t, s, "g", n)
	var records, snapshots, machines, queried int
	for _, err := range s.Events(ctx, "g", savepoint.EventRange{}) {
		require.NoError(t, err)
		records++
	}
	snapshots = len(table.Infos(t, s, "g", savepoint.SnapshotRange{}))
	for i := range n {
		table.Note(t, s, fmt.Sprint("m", i), 1)
	}
	for _, err := range s.List(ctx, savepoint.ListOptions{}) {
		require.NoError(t, err)
		machines++
	}
	for q := (savepoint.Query{}); ; {
		page, err := s.Query(ctx, q)
		require.NoError(t, err)
		queried += len(page.Records)
		if q.Cursor = page.Next; q.Cursor == "" {
			break
		}
	}
	assert.Equal(t, []int{n, n + 1, n + 1, 2 * n}, []int{records, snapshots, machines, queried}, "records, snapshots with the base, machines, queried")
}
