//go:build slow

package bolt

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestCursor_Allocations checks that a cursor allocates no more than the bbolt cursor in it.
func TestCursor_Allocations(t *testing.T) {
	key := appendValueKey(nil, 1, 50)
	var plain, wrapped float64
	require.NoError(t, newLeafFile(t, payloadsOf(100, 10)).try(t, false, func(b *tree) error {
		var c *bbolt.Cursor
		plain = testing.AllocsPerRun(100, func() {
			c = b.bucket().Cursor()
			c.Seek(key)
			c.Prev()
		})
		wrapped = testing.AllocsPerRun(100, func() { b.cursor().before(key) })
		return nil
	}))
	require.LessOrEqual(t, wrapped, plain)
}

// TestCommit_EmptiesEvents purges the only machine that has stored events, which leaves several
// empty leaves. The same group appends to another machine, and so looks for that one's last block.
func TestCommit_EmptiesEvents(t *testing.T) {
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), config{noCompression: true})
	require.NoError(t, err)
	commit := func(writes ...engine.Write) {
		out := make([]engine.Result, 1)
		done := make(chan error, 1)
		go func() { done <- e.Commit(t.Context(), []engine.Step{{Writes: writes}}, out) }()
		select {
		case err := <-done:
			require.NoError(t, err)
			require.NoError(t, out[0].Err)
		case <-long.Hung(t):
			t.Fatal("the commit hangs")
		}
	}
	events := make([]engine.Event, 100)
	for i := range events {
		events[i].Bytes = bytes.Repeat([]byte{'x'}, 4000)
	}
	commit(engine.Write{Machine: "long", Seq: 100, Events: events},
		engine.Write{Machine: "bare", Seq: 1, Snapshots: []engine.Snapshot{{Seq: 1, Bytes: []byte("state")}}})
	commit(engine.Write{Machine: "long", Expect: 100, Purge: true},
		engine.Write{Machine: "bare", Expect: 1, Seq: 2, Events: []engine.Event{{Bytes: []byte("move")}}})
	items, err := readAll(e, "bare")
	require.NoError(t, err)
	require.Contains(t, items[len(items)-2], "move")
	require.NoError(t, e.Close())
}
