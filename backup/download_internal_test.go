package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// downloadOver stores content as a full copy, and downloads it into a file that contains old. It
// returns the file's new content and the download's error.
func downloadOver(t *testing.T, old, content []byte) ([]byte, error) {
	c := copierTo(&fakestore.Memory{})
	s, _, err := storeFile(t, c, content)
	require.NoError(t, err)
	to, err := os.Create(filepath.Join(t.TempDir(), "file"))
	require.NoError(t, err)
	defer to.Close()
	_, err = to.Write(old)
	require.NoError(t, err)

	d := newDownload(&continuous.CopyHeader{Bytes: int64(len(content)), Chunk: continuous.MinChunk}, s.chunks)
	failed := d.writeTo(t.Context(), c.client, to)
	got, err := os.ReadFile(to.Name())
	require.NoError(t, err)
	return got, failed
}

// TestDownload_LeavesNothingOfAnEarlierAttempt checks that when a restore falls back to an older
// full copy, the newer one does not show through the chunks of zeros, which are not downloaded.
func TestDownload_LeavesNothingOfAnEarlierAttempt(t *testing.T) {
	chunk := func(b byte) []byte { return bytes.Repeat([]byte{b}, continuous.MinChunk) }
	want := slices.Concat(chunk(1), chunk(0), chunk(2))
	got, err := downloadOver(t, bytes.Repeat(chunk(9), 4), want)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(want, got), "the file differs from the full copy")
}

func TestDownload_SyncFails(t *testing.T) {
	failed := errors.New("the disk failed")
	normal := atomicfile.Sync
	t.Cleanup(func() { atomicfile.Sync = normal })
	atomicfile.Sync = func(*os.File) error { return failed }
	_, err := downloadOver(t, nil, []byte("a store"))
	assert.ErrorIs(t, err, failed)
}
