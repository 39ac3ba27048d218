package journal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// badPlate is a disk on which one block cannot be read. Its other bytes are 'd'.
type badPlate struct {
	bad int64 // the offset of the block
	err error
}

func (p badPlate) ReadAt(b []byte, at int64) (int, error) {
	if at <= p.bad && p.bad < at+int64(len(b)) {
		return 0, p.err
	}
	return copy(b, bytes.Repeat([]byte{'d'}, len(b))), nil
}

func (badPlate) Close() error { return nil }

// TestScatteredReader_BadBlock checks that an unreadable block yields an error that matches EIO,
// whichever error the system reports, and that all other blocks are still read from the disk and
// not from the page cache.
func TestScatteredReader_BadBlock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte{'c'}, 16*Align), 0o600)) // as the page cache has it
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	for _, why := range append([]error{syscall.EIO}, badBlock...) {
		r := NewScatteredReader(f, nil)
		r.direct = badPlate{5 * Align, why}
		r.window = make([]byte, 64<<10)
		for block := range int64(16) {
			b := make([]byte, 100)
			_, err := r.ReadAt(b, block*Align+7)
			if block == 5 {
				require.ErrorIs(t, err, syscall.EIO, "%v", why)
				require.True(t, errors.Is(err, why))
				continue
			}
			require.NoError(t, err)
			require.Equal(t, bytes.Repeat([]byte{'d'}, 100), b, "%v: block %d", why, block)
		}
	}
}
