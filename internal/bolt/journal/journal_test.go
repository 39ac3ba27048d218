package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestAppend_TooLarge checks that the largest group is a segment minus the header.
func TestAppend_TooLarge(t *testing.T) {
	w := newWorld(t, 1, true)
	big := string(make([]byte, payloadOf(testSegment)))
	require.NoError(t, w.append(big))
	require.ErrorIs(t, w.append(big+"x"), ErrTooLarge)
	require.Equal(t, 1, w.disk.writes)
	w.bypass(big + "x")
	require.Equal(t, uint64(3), w.j.Next(), "what went round the ring took an lsn")
	require.NoError(t, w.append(""))
	w.finish()
}

// TestAppend_Full: nothing is written and the group is as it was; a checkpoint that
// covers only a part of the next segment does not release it.
func TestAppend_Full(t *testing.T) {
	w := newWorld(t, 1, true)
	for range 16 {
		require.NoError(t, w.append("block"))
	}
	before := uint64(0)
	for _, checkpointed := range []uint64{0, 1, 3} {
		w.checkpoint(checkpointed)
		require.ErrorIs(t, w.append("x"), ErrFull)
		require.Equal(t, 16, w.disk.writes)
		require.Equal(t, State{Checkpointed: checkpointed, Before: before, Sealed: 12, Last: 16, Segments: 4, Free: 0}, w.j.State())
		before = checkpointed
	}
	w.checkpoint(4)
	require.Equal(t, 1, w.j.State().Free)
	require.NoError(t, w.append("x"))
	_, err := Scan(w.disk, w.r, w.id, w.salt, 0)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, uint64(1), corrupt.Lost, "overwritten")
	s, err := Scan(w.disk, w.r, w.id, w.salt, 1)
	require.NoError(t, err, "record 2 is checkpointed, but still there")
	require.Equal(t, "block", string(s.Records()[0].Payload))
	w.finish()
}

func TestCheckpointed_Refused(t *testing.T) {
	w := written(t, 3, 2)
	require.ErrorIs(t, w.j.Checkpointed(4), ErrNoRecord, "not acknowledged")
	require.NoError(t, w.j.Checkpointed(1))
	require.Equal(t, uint64(2), w.j.State().Checkpointed, "never back")
	for _, lsn := range []uint64{0, 3, 5} {
		require.Error(t, w.j.Bypass(lsn))
	}
}

// payload returns the payload of a group in one piece.
func payload(g *Group) []byte {
	g.init()
	return gather(make([]byte, g.Len()), g.b, g.Len())
}

// TestGroup_Pieces: a group that is written in pieces, in both ways, has the same bytes as one that
// is written at once.
func TestGroup_Pieces(t *testing.T) {
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	var g, intact Group
	for range 500 {
		g.Reset()
		intact.Reset()
		var want []byte
		for range rng.IntN(6) {
			piece := make([]byte, []int{rng.IntN(100), rng.IntN(3 * Align), firstPayload, laterPayload, Align}[rng.IntN(5)])
			for i := range piece {
				piece[i] = byte(rng.Uint32())
			}
			want = append(want, piece...)
			if rng.IntN(2) == 0 {
				g.Write(piece)
			} else {
				g.Build(func(dst []byte) []byte { return append(dst, piece...) })
			}
		}
		intact.Write(want)
		require.Equal(t, len(want), g.Len())
		require.True(t, bytes.Equal(want, payload(&g)))
		require.Equal(t, unpaddedLen(len(want)), len(g.b))
		require.Equal(t, len(want), payloadOf(len(g.b)))
		ring := ring{Head: Head{Format: formatRing, Segment: 1 << 20, Segments: 2}}
		ring.seal(g.b, 7, Align)
		ring.seal(intact.b, 7, Align)
		require.True(t, bytes.Equal(g.b, intact.b))
	}
}

func TestGroup(t *testing.T) {
	var g Group
	assert.Zero(t, g.Len())
	assert.Empty(t, payload(&g))
	n, err := io.WriteString(&g, "ab")
	assert.Equal(t, 2, n)
	require.NoError(t, err)
	g.Build(func(dst []byte) []byte { return append(dst, "cd"...) })
	assert.Equal(t, "abcd", string(payload(&g)))
	assert.PanicsWithValue(t, "journal: the function passed to Build shortened the buffer, but may only append to it", func() { g.Build(func([]byte) []byte { return nil }) })
	for _, size := range []int{0, 1, Align, 70000, 1 << 20} {
		g.Reset()
		g.Build(func(dst []byte) []byte { return append(dst, bytes.Repeat([]byte{1}, size)...) })
		assert.Equal(t, size, bytes.Count(payload(&g), []byte{1}))
		b := g.padded()
		assert.Len(t, b, int(Span(size)))
		assert.Zero(t, uintptr(unsafe.Pointer(&b[0]))%Align, "buffers begin at a page")
		assert.Equal(t, len(b)-unpaddedLen(size), bytes.Count(b[unpaddedLen(size):], []byte{0}), "the padding is zeros")
		assert.Equal(t, size, g.Len())
	}
	g.Reset()
	g.Write([]byte("x"))
	b := g.padded()
	assert.Equal(t, Align-headerSize-1, bytes.Count(b[headerSize+1:], []byte{0}), "nothing of the group before")
}

// TestAllocs checks that an append allocates nothing.
func TestAllocs(t *testing.T) {
	h, f := ringFile(t, t.TempDir(), 1<<20, 1<<16)
	j, err := Open(f, h, ID{}, NewSalt(), 0)
	require.NoError(t, err)
	var g Group
	payload := make([]byte, 3000)
	assert.Zero(t, testing.AllocsPerRun(200, func() {
		g.Reset()
		g.Build(func(dst []byte) []byte { return append(dst, payload...) })
		p, err := j.Append(&g)
		if err == nil {
			err = j.Checkpointed(p.LSN)
		}
		if err != nil {
			t.Fatal(err)
		}
	}), "append")
}

// ringFile returns a file on the disk with an empty ring in it, open for writing.
func ringFile(t testing.TB, dir string, size, segment int64) (Range, *Handle) {
	t.Helper()
	r := Range{Offset: 4*Align + 39, Length: size}
	h, err := NewHead(r, segment, ID{})
	require.NoError(t, err)
	path := filepath.Join(dir, "ring.db")
	f, err := os.Create(path)
	require.NoError(t, err)
	_, err = f.Write(make([]byte, r.Offset+size+Align))
	require.NoError(t, err)
	_, err = f.WriteAt(h.Append(nil), r.Offset)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	same, err := f.Stat()
	require.NoError(t, err)
	require.NoError(t, f.Close())
	handle, err := OpenHandle(path, same)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, handle.Close()) })
	return r, handle
}

// TestHandle writes a real file and reads it back through another descriptor. Opening fails if the
// name refers to a different file.
func TestHandle(t *testing.T) {
	dir := t.TempDir()
	r, f := ringFile(t, dir, 1<<20, 1<<16)
	t.Logf("O_DSYNC: %v, O_DIRECT: %v", f.DSync(), f.direct != nil)
	direct := f.direct
	salt := NewSalt()
	j, err := Open(f, r, ID{}, salt, 0)
	require.NoError(t, err)
	var g Group
	for i := range 100 {
		g.Reset()
		g.Write(binary.BigEndian.AppendUint64(nil, uint64(i)))
		_, err := j.Append(&g)
		require.NoError(t, err)
	}
	j.Close()
	require.Same(t, direct, f.direct, "a Group's bytes begin with a page: none was refused")
	plain, err := os.Open(f.Name())
	require.NoError(t, err)
	defer plain.Close()
	s, err := Scan(plain, r, ID{}, salt, 10)
	require.NoError(t, err)
	require.Equal(t, 90, s.Len())
	for _, rec := range s.Records() {
		require.Equal(t, rec.LSN-1, binary.BigEndian.Uint64(rec.Payload))
	}
	_, err = Open(plain, r, ID{}, NewSalt(), 100)
	require.NoError(t, err, "opening writes nothing")

	if runtime.GOOS == "windows" {
		return // An open file cannot be renamed.
	}
	same, err := f.Stat()
	require.NoError(t, err)
	require.NoError(t, os.Rename(f.Name(), f.Name()+".old"))
	_, err = OpenHandle(f.Name(), same)
	require.ErrorIs(t, err, os.ErrNotExist)
	require.NoError(t, os.WriteFile(f.Name(), nil, 0o600))
	_, err = OpenHandle(f.Name(), same)
	require.ErrorContains(t, err, "not the file that was locked")
}

// TestHandle_Direct: other descriptors read what was written bypassing the page
// cache, even those that have read the place before; and what cannot be written
// that way is written through the cache.
func TestHandle_Direct(t *testing.T) {
	_, f := ringFile(t, t.TempDir(), 1<<20, 1<<16)
	t.Logf("O_DIRECT: %v", f.direct != nil)
	plain, err := os.Open(f.Name())
	require.NoError(t, err)
	defer plain.Close()
	disk := NewDirectReader(plain)
	defer disk.Close()
	buf := make([]byte, 1<<16) // so large that it starts at a page boundary
	have := make([]byte, Align+1)
	write := func(b []byte, at int64) {
		t.Helper()
		_, err := f.WriteAt(b, at)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		for _, r := range []io.ReaderAt{plain, f, NewDirectReader(plain), f.File} {
			_, err := r.ReadAt(have[:len(b)], at)
			require.NoError(t, err)
			require.Equal(t, b, have[:len(b)])
		}
	}
	for i := range 20 {
		buf[0]++
		write(buf[:Align], int64(i%3+5)*Align)
	}
	direct := f.direct
	write(buf[1:][:Align], 9*Align)
	require.Nil(t, f.direct, "it was not taken, and is not tried again")
	buf[5]++
	write(buf[:Align+1], 9*Align+7)
	if direct != nil {
		require.ErrorIs(t, direct.Close(), os.ErrClosed)
	}
	n, err := disk.ReadAt(make([]byte, 2*window), 3)
	require.ErrorIs(t, err, io.EOF)
	size, err := plain.Stat()
	require.NoError(t, err)
	require.EqualValues(t, size.Size()-3, n)
	n, err = disk.ReadAt(have, size.Size()+5)
	require.ErrorIs(t, err, io.EOF)
	require.Zero(t, n)
}

// TestHandle_Sync checks that Sync really syncs when O_DSYNC is not used.
func TestHandle_Sync(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.ErrorIs(t, (&Handle{File: f}).Sync(), os.ErrClosed)
	require.NoError(t, (&Handle{File: f, dsync: true}).Sync())
}

// TestConcurrent runs a writer, a checkpointer and a caller of State, as the engine does.
//  1. Each State is consistent in itself, and its last LSN never falls.
//  2. The writer waits for the checkpointer only after ErrFull.
func TestConcurrent(t *testing.T) {
	const last = 3000
	w := newWorld(t, 1, true)
	var wg sync.WaitGroup
	var done atomic.Bool
	checkpoint := make(chan uint64)
	wg.Go(func() {
		for lsn := range checkpoint {
			assert.NoError(t, w.j.Checkpointed(lsn))
		}
	})
	wg.Go(func() {
		var previous uint64
		for !done.Load() && !t.Failed() {
			state := w.j.State()
			assert.LessOrEqual(t, max(state.Checkpointed, state.Sealed, previous), state.Last)
			previous = state.Last
			runtime.Gosched()
		}
	})
	for lsn := uint64(1); lsn <= last && !t.Failed(); {
		w.g.Reset()
		w.g.Write(make([]byte, 8+lsn*631%9000))
		_, err := w.j.Append(&w.g)
		if errors.Is(err, ErrFull) {
			checkpoint <- w.j.State().Sealed
			continue
		}
		assert.NoError(t, err)
		lsn++
	}
	done.Store(true)
	close(checkpoint)
	wg.Wait()
	assert.EqualValues(t, last, w.j.State().Last)
	assert.Positive(t, w.j.State().Checkpointed)
}
