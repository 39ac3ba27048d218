package archive_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// TestDir_Put_Syncs checks the order of syncs: first the segment, before it is renamed, then each
// directory that has a new entry. Put returns the error of a failed sync, and no segment gets its
// final name before it has been synced.
func TestDir_Put_Syncs(t *testing.T) {
	defer func() { atomicfile.Sync = (*os.File).Sync }()
	root := t.TempDir()
	names := func() (found []string) {
		require.NoError(t, filepath.WalkDir(root, func(path string, e os.DirEntry, err error) error {
			if !e.IsDir() {
				found = append(found, filepath.Base(path))
			}
			return err
		}))
		return found
	}
	var synced []string
	atomicfile.Sync = func(f *os.File) error {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if !info.IsDir() {
			for _, name := range names() {
				assert.Regexp(t, `^\.new-`, name, "a segment was renamed before it was synced")
			}
			synced = append(synced, "segment")
			return nil
		}
		rel, err := filepath.Rel(root, f.Name())
		synced = append(synced, rel)
		return err
	}
	base := record.Snapshot{Kind: "game", ID: "g", State: []byte{0x80}}
	s := &archive.Segment{Kind: "game", ID: "g", To: 1, Digest: "d", Base: base.Append(nil, record.MachineKey("game", "g"))}
	require.NoError(t, archive.Dir(filepath.Join(root, "a")).Put(t.Context(), s))
	require.Len(t, names(), 1)
	assert.FileExists(t, filepath.Join(root, synced[len(synced)-1], names()[0]), "the directory of the segment, after the rename")
	assert.Contains(t, synced, "segment")
	assert.Equal(t, ".", synced[0], "the directory above the first one that was made")

	full := errors.New("the disk is full")
	for n := range synced { // each sync fails in turn
		calls := 0
		atomicfile.Sync = func(*os.File) error {
			if calls++; calls == n+1 {
				return full
			}
			return nil
		}
		require.ErrorIs(t, archive.Dir(filepath.Join(root, string(rune('b'+n)))).Put(t.Context(), s), full, "sync %d of %d", n+1, len(synced))
	}
}
