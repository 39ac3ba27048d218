package unwritten

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Only a failing disk can leave data in an unwritten extent, so make disks tests the loss itself.

const mib = 1 << 20

func newFile(t testing.TB) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, f.Close()) })
	return f
}

// allocated returns a file on ext4 whose size bytes have never been written.
func allocated(t testing.TB, size int64) *os.File {
	f := newFile(t)
	var fs unix.Statfs_t
	require.NoError(t, unix.Fstatfs(int(f.Fd()), &fs))
	if fs.Type != unix.EXT4_SUPER_MAGIC || unix.Fallocate(int(f.Fd()), 0, 0, size) != nil {
		t.Skip("it needs TMPDIR on ext4")
	}
	return f
}

func cachedUnwritten(t *testing.T, f *os.File) []span {
	extents, err := unwrittenExtents(f)
	require.NoError(t, err)
	parts, err := cachedParts(f, extents)
	require.NoError(t, err)
	return parts
}

func TestReset_DropsMappedPages(t *testing.T) {
	f := allocated(t, 2*mib)
	data := bytes.Repeat([]byte{1}, mib/2)
	_, err := f.WriteAt(data, mib) // It is not synced, so its extent is still unwritten.
	require.NoError(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, 2*mib, unix.PROT_READ, unix.MAP_SHARED)
	require.NoError(t, err)
	defer unix.Munmap(mapped)
	require.Equal(t, len(data), bytes.Count(mapped, data[:1])) // This reads every page; qemu ignores MAP_POPULATE.

	r, err := Reset(f)
	require.NoError(t, err)
	assert.Equal(t, Report{Dropped: 3 * mib / 2}, r)
	assert.NotContains(t, cachedUnwritten(t, f), span{0, mib})
	assert.True(t, bytes.Equal(data, mapped[mib:][:len(data)]))

	var stat unix.Stat_t
	require.NoError(t, unix.Fstat(int(f.Fd()), &stat))
	assert.EqualValues(t, 2*mib, stat.Size)
	assert.GreaterOrEqual(t, stat.Blocks*512, stat.Size, "the space stays allocated")
}

func TestReset_LeavesUncachedExtents(t *testing.T) {
	r, err := Reset(allocated(t, mib))
	require.NoError(t, err)
	assert.Zero(t, r)
}

// The file has more extents than one call of the ioctl returns.
func TestUnwrittenExtents_Many(t *testing.T) {
	const step, runs = 64 << 10, 150
	f := allocated(t, 2*step*runs)
	var want []span
	for at := int64(0); at < 2*step*runs; at += 2 * step {
		_, err := f.WriteAt(make([]byte, step), at)
		require.NoError(t, err)
		want = append(want, span{at + step, at + 2*step})
	}
	extents, err := unwrittenExtents(f)
	require.NoError(t, err)
	var joined []span // The file system may have split an extent.
	for _, e := range extents {
		if n := len(joined); n > 0 && joined[n-1].to == e.from {
			joined[n-1].to = e.to
		} else {
			joined = append(joined, e)
		}
	}
	assert.Equal(t, want, joined)
}

// overwrite stands in for zeroRange on any file system. It returns err after it has done its work.
func overwrite(err error) func(*os.File, span) error {
	return func(f *os.File, s span) error {
		if _, err := f.WriteAt(make([]byte, s.to-s.from), s.from); err != nil {
			return err
		}
		return err
	}
}

func TestResetAll_KeepsTheContent(t *testing.T) {
	content := make([]byte, 4*pieceBytes)
	content[pieceBytes] = 1
	content[len(content)-1] = 2
	for _, zeroErr := range []error{nil, unix.EIO, unix.ENOSPC, unix.EOPNOTSUPP} {
		f := newFile(t)
		_, err := f.Write(content)
		require.NoError(t, err)

		r, err := resetAll(f, []span{{pieceBytes, 4 * pieceBytes}}, overwrite(zeroErr))
		require.ErrorIs(t, err, zeroErr)
		if zeroErr == nil {
			assert.Equal(t, Report{Dropped: 3 * pieceBytes, Rewritten: 2 * pieceBytes}, r)
		}
		have, err := os.ReadFile(f.Name())
		require.NoError(t, err)
		assert.True(t, bytes.Equal(content, have), "after %v", zeroErr)
	}
}

// The kernel drops a whole group of pages if another process holds one of them.
func TestResetAll_KernelDropsMore(t *testing.T) {
	const group = 2 * mib
	content := bytes.Repeat([]byte{1}, group)
	clear(content[:pieceBytes])
	f := newFile(t)
	_, err := f.WriteAt(content, windowBytes)
	require.NoError(t, err)

	dropped := false
	_, err = resetAll(f, []span{{windowBytes - 4096, windowBytes + group}}, func(f *os.File, s span) error {
		if s.from >= windowBytes && !dropped {
			dropped = true
			s.to = windowBytes + group
		}
		return overwrite(nil)(f, s)
	})
	require.NoError(t, err)
	have := make([]byte, group)
	_, err = f.ReadAt(have, windowBytes)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(content, have))
}

func TestResetAll_WritesFail(t *testing.T) {
	f := newFile(t)
	_, err := f.WriteString("the only copy")
	require.NoError(t, err)
	spans := []span{{0, 4096}}
	readOnly, err := os.Open(f.Name())
	require.NoError(t, err)
	defer readOnly.Close()

	_, err = resetAll(readOnly, spans, func(*os.File, span) error {
		t.Error("a page was dropped although nothing can be written")
		return nil
	})
	require.ErrorIs(t, err, unix.EBADF)
	assert.NotErrorIs(t, err, ErrDropped)

	_, err = resetAll(f, spans, func(*os.File, span) error {
		return unix.Dup3(int(readOnly.Fd()), int(f.Fd()), unix.O_CLOEXEC) // Writes fail from now on.
	})
	assert.ErrorIs(t, err, ErrDropped)
}

func TestResetAll_BlankPagesCannotBeDropped(t *testing.T) {
	for zeroErr, want := range map[error]error{unix.EOPNOTSUPP: nil, unix.EPERM: nil, unix.EIO: unix.EIO} {
		f := newFile(t)
		require.NoError(t, f.Truncate(pieceBytes))
		_, err := resetAll(f, []span{{0, pieceBytes}}, overwrite(zeroErr))
		assert.ErrorIs(t, err, want, "after %v", zeroErr)
	}
}
