package ring

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
)

// bytesFile is a file in memory.
type bytesFile []byte

func (f bytesFile) ReadAt(b []byte, off int64) (int, error) { return bytes.NewReader(f).ReadAt(b, off) }
func (f bytesFile) Sync() error                             { return nil }
func (f bytesFile) WriteAt(b []byte, off int64) (int, error) {
	if off > int64(len(f)) {
		return 0, io.ErrShortWrite
	}
	n := copy(f[off:], b)
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

// TestPieces: what is written to a journal in pieces is where the pieces are, in order, and nothing
// else changes.
func TestPieces(t *testing.T) {
	p := pieces{values: []int64{400, 100, 900, 600}, start: 10, length: 50}
	file := bytesFile(make([]byte, 1000))
	f := piecesFile{file, &p}
	all := make([]byte, 4*50)
	rng := rand.New(rand.NewPCG(long.Seed(t), 0))
	for range 1000 {
		at := rng.IntN(len(all))
		b := make([]byte, rng.IntN(len(all)-at+1))
		for i := range b {
			b[i] = byte(1 + rng.IntN(255))
		}
		n, err := f.WriteAt(b, 410+int64(at))
		require.NoError(t, err)
		require.Len(t, b, n)
		copy(all[at:], b)
		from := rng.IntN(len(all))
		got := make([]byte, rng.IntN(len(all)-from+1))
		_, err = piecesReader{file, &p}.ReadAt(got, 410+int64(from))
		require.NoError(t, err)
		require.Equal(t, all[from:][:len(got)], got)
	}
	for i, at := range p.values {
		require.Equal(t, all[i*50:][:50], []byte(file[at+10:][:50]))
		clear(file[at+10:][:50])
	}
	require.Equal(t, len(file), bytes.Count(file, []byte{0}), "bytes outside of the pieces")

	copy(file[400:], "head")
	head := make([]byte, 4)
	_, err := f.ReadAt(head, 400)
	require.NoError(t, err)
	require.Equal(t, "head", string(head), "before the records, offsets are file offsets")
	n, err := piecesFile{file[:930], &p}.WriteAt(make([]byte, 150), 410)
	require.ErrorIs(t, err, io.ErrShortWrite)
	require.Equal(t, 120, n)
	n, err = f.ReadAt(make([]byte, 10), 410+4*50+580)
	require.ErrorIs(t, err, io.EOF)
	require.Zero(t, n)
}
