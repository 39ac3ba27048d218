package bolt

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/system"
)

// dirOnExt4 returns a temporary directory on ext4. The usual one is in memory during quick runs.
func dirOnExt4(tb testing.TB) string {
	for _, parent := range []string{os.TempDir(), "/var/tmp"} {
		var fs unix.Statfs_t
		if unix.Statfs(parent, &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC {
			continue
		}
		if dir, err := os.MkdirTemp(parent, "savepoint-"); err == nil {
			tb.Cleanup(func() { assert.NoError(tb, os.RemoveAll(dir)) })
			return dir
		}
	}
	tb.Skip("it needs TMPDIR or /var/tmp on ext4")
	return ""
}

// TestOpen_DropsUnwrittenPages checks that each Open for writing removes the pages that have never
// been written from the page cache, where a failed write may have made them lose all later ones.
func TestOpen_DropsUnwrittenPages(t *testing.T) {
	const far, length = 64 << 20, 2 << 20 // beyond what Open reads ahead
	for name, open := range map[string]func(string, config) (*Engine, error){"start": openWith, "handover": openReleased} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(dirOnExt4(t), "test.db")
			require.NoError(t, openAt(t, path, config{}).Close())
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			require.NoError(t, err)
			defer f.Close()
			if system.Allocate(f, far, far+length) != nil {
				t.Skip("it needs a file system that preallocates")
			}
			mapped, err := unix.Mmap(int(f.Fd()), far, length, unix.PROT_READ, unix.MAP_SHARED)
			require.NoError(t, err)
			defer unix.Munmap(mapped)
			require.Equal(t, length, bytes.Count(mapped, []byte{0})) // This reads every page; qemu ignores MAP_POPULATE.
			cached := func() bool {
				var first byte
				_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), 1, uintptr(unsafe.Pointer(&first)))
				require.Zero(t, errno)
				return first&1 != 0
			}

			e, err := open(path, config{readOnly: true})
			require.NoError(t, err)
			require.NoError(t, e.Close())
			require.True(t, cached())

			e, err = open(path, config{})
			require.NoError(t, err)
			assert.False(t, cached())
			require.NoError(t, e.Close())
		})
	}
}

// TestOpen_RefusedKeyKeepsTimes checks that the keys are checked before the page cache is repaired.
// The repair changes the file's times, from which the next Open would infer a foreign write.
func TestOpen_RefusedKeyKeepsTimes(t *testing.T) {
	const far, length = 64 << 20, 2 << 20
	path := filepath.Join(dirOnExt4(t), "test.db")
	var ids []uint32
	for id := range uint32(layout.MaxKeys) {
		ids = append(ids, id+1)
		e, err := openWith(path, keyed(t, 0, ids...))
		require.NoError(t, err)
		require.NoError(t, e.Close())
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer f.Close()
	if system.Allocate(f, far, far+length) != nil {
		t.Skip("it needs a file system that preallocates")
	}
	otherSecret, err := encryption.NewKey(1, bytes.Repeat([]byte{0xff}, encryption.SecretLen))
	require.NoError(t, err)
	wrong := keyed(t, 0, ids...)
	wrong.keys.Use(otherSecret)
	for name, o := range map[string]config{
		"a wrong key":   wrong,
		"no keys":       {},
		"a missing key": keyed(t, 0, ids[1:]...),
		"too many keys": keyed(t, 0, append(ids, layout.MaxKeys+1)...),
	} {
		_, err := f.ReadAt(make([]byte, length), far) // This gives the repair pages to drop.
		require.NoError(t, err)
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1e9, 0)))
		var before, after unix.Stat_t
		require.NoError(t, unix.Stat(path, &before))

		_, err = openWith(path, o)
		require.ErrorIs(t, err, encryption.ErrKey, name)
		require.NoError(t, unix.Stat(path, &after))
		assert.Equal(t, before.Mtim, after.Mtim, name)
		assert.Equal(t, before.Ctim, after.Ctim, name)
	}
}
