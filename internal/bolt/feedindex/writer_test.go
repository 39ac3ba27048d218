package feedindex

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/newfile"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// An index page of the largest size is not merged with later ones.
func TestWriter_FullPageStays(t *testing.T) {
	path := filepath.Join(t.TempDir(), "full.db")
	require.NoError(t, newfile.NewCreator(nil).WriteEmpty(path, nil))
	h, err := buckets.Open(path, buckets.Options{NoSync: true})
	require.NoError(t, err)
	defer h.Close()
	const next = format.MaxPageEntries + 1
	var entries []format.IndexEntry
	for pos := uint64(1); pos < next; pos++ {
		entries = append(entries, format.IndexEntry{Pos: pos, Number: 1, Seq: pos})
	}
	require.NoError(t, h.Write(func(tx *buckets.Tx) error {
		w := NewWriter(&layout.Writer{Tx: tx})
		require.NoError(t, w.PutPages(1, next-1, entries))
		_, from, err := w.takeMergeable(next, next)
		require.EqualValues(t, next, from)
		return err
	}, (*buckets.Tx).Commit))
}
