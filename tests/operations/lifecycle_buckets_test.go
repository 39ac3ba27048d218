package operations_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

func entries(u engine.Usage) map[string]int64 {
	all := map[string]int64{}
	for _, b := range u.Buckets {
		all[b.Name] = b.Entries
	}
	return all
}

func TestBuckets_File(t *testing.T) {
	path, ctx := filepath.Join(t.TempDir(), "game.db"), t.Context()
	db := dbtest.Open(t, path, &savepoint.Options{Journal: 8 << 20})
	s := table.Register(t, db)
	for i := range 50 {
		table.Begin(t, s, fmt.Sprint("g-", i), 3)
	}
	u, err := db.Buckets(ctx)
	require.NoError(t, err)
	assert.EqualValues(t, 200, u.Journal.Records, "nothing was moved to the buckets yet")
	assert.Zero(t, entries(u)["events"])
	require.NoError(t, db.Close())
	_, err = db.Buckets(ctx)
	require.ErrorIs(t, err, savepoint.ErrClosed)

	db = dbtest.Open(t, path, &savepoint.Options{ReadOnly: true})
	u, err = db.Buckets(ctx)
	require.NoError(t, err)
	assert.Zero(t, u.Journal, "Close moved all of it to the buckets")
	assert.EqualValues(t, 50, entries(u)["machines"])
	assert.EqualValues(t, 100, entries(u)["snapshots"], "the initial state of each, and the one of Close")
	assert.Equal(t, db.Stats().FileBytes, u.FileBytes)
	pages := u.FreePages + u.SystemPages
	for _, b := range u.Buckets {
		pages += b.Pages
	}
	assert.Equal(t, u.Pages, pages)
	over, cancel := context.WithCancel(ctx)
	cancel()
	_, err = db.Buckets(over)
	require.ErrorIs(t, err, context.Canceled)
}

func TestBuckets_Memory(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s := table.Register(t, db)
	table.Begin(t, s, "g", 3)
	u, err := db.Buckets(t.Context())
	require.NoError(t, err)
	assert.Equal(t, map[string]int64{"events": 4, "machines": 1, "notes": 4, "snapshots": 1}, entries(u), "the notes of the kind, of its programs, of the last kind's number and of the processor")
	assert.Zero(t, u.Pages+u.PageBytes+u.FileBytes+u.FreePages+u.SystemPages)
	assert.Zero(t, u.Journal)
}

// unmeasured is an engine that cannot measure its space, like the one for etcd.
type unmeasured struct{ engine.Engine }

func (unmeasured) Buckets(context.Context) (engine.Usage, error) {
	return engine.Usage{}, engine.ErrUnsupported
}

func TestBuckets_Unsupported(t *testing.T) {
	db := dbtest.Open(t, "g", &savepoint.Options{Engine: unmeasured{faulty.New()}})
	_, err := db.Buckets(t.Context())
	require.ErrorIs(t, err, savepoint.ErrUnsupported)
}
