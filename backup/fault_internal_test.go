package backup

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// TestDir_PutBesideDelete checks that a Put succeeds while a concurrent Delete removes the last
// object in the same directory, and with it the directory.
func TestDir_PutBesideDelete(t *testing.T) {
	d := Dir(t.TempDir())
	var both sync.WaitGroup
	for side := range 2 {
		both.Go(func() {
			for i := range 300 {
				name := fmt.Sprintf("logs/new/%d-%d", side, i)
				if !assert.NoError(t, d.Put(t.Context(), name, []byte("x"))) || !assert.NoError(t, d.Delete(t.Context(), name)) {
					return
				}
			}
		})
	}
	both.Wait()
}

// TestDir_Faults fails each sync of a Put in turn, as a full disk would. Either the old object
// remains or the new one is complete, and no other file is left behind.
func TestDir_Faults(t *testing.T) {
	defer func(real func(*os.File) error) { atomicfile.Sync = real }(atomicfile.Sync)
	real := atomicfile.Sync
	path := t.TempDir()
	d := Dir(path)
	require.NoError(t, d.Put(t.Context(), "a/b", []byte("old")))
	for n := 0; ; n++ {
		calls := 0
		atomicfile.Sync = func(f *os.File) error {
			calls++
			if calls == n+1 {
				return syscall.ENOSPC
			}
			return real(f)
		}
		err := d.Put(t.Context(), "a/b", []byte("new"))
		b, err2 := os.ReadFile(filepath.Join(path, "a", "b"))
		require.NoError(t, err2)
		names, err2 := fakestore.List(t.Context(), d, "")
		require.NoError(t, err2)
		assert.Equal(t, []string{"a/b"}, names)
		entries, err2 := os.ReadDir(filepath.Join(path, "a"))
		require.NoError(t, err2)
		assert.Len(t, entries, 1)
		if err == nil {
			assert.Equal(t, "new", string(b))
			assert.Equal(t, 2, n)
			break
		}
		assert.ErrorIs(t, err, engine.ErrDiskFull)
		assert.Contains(t, []string{"old", "new"}, string(b))
	}
	for _, name := range []string{"", "../x", "/x", "a/.new-1", "a//b"} {
		assert.Error(t, d.Put(t.Context(), name, nil), name)
	}
	assert.Error(t, Dir(filepath.Join(path, "none", "backup")).Put(t.Context(), "a", nil), "the directory above has to exist")
}

func copierTo(t Target) *copier {
	return newCopier(newService("x.db", Options{Target: t}, nil), nil, "", 0)
}

// storeFile stores the chunks of a file as a full copy does, but with the smallest chunk size.
func storeFile(t *testing.T, c *copier, file []byte) (s *spool, stored int64, err error) {
	known, _, err := c.knownChunks(t.Context())
	require.NoError(t, err)
	f, err := os.Create(filepath.Join(t.TempDir(), "chunks"))
	require.NoError(t, err)
	defer f.Close()
	s = newSpool(f, continuous.MinChunk, known)
	for part := range slices.Chunk(file, 5*continuous.MinChunk/2) {
		_, err := s.Write(part)
		require.NoError(t, err)
	}
	stored, err = c.storeChunks(t.Context(), s)
	return s, stored, err
}

// TestKnownChunks checks that a chunk that no full copy lists does not count as known, because a
// killed process may have left it incomplete.
func TestKnownChunks(t *testing.T) {
	copies := copierTo(Dir(t.TempDir()))
	c := copies.client
	putRandomBackup(t, c, rand.New(rand.NewPCG(1, 0)))
	known, _, err := copies.knownChunks(t.Context())
	require.NoError(t, err)
	require.NotEmpty(t, known)
	half := continuous.ChunkName(sha256.Sum256([]byte("whole")))
	require.NoError(t, c.Put(t.Context(), half, []byte("who")))
	again, _, err := copies.knownChunks(t.Context())
	require.NoError(t, err)
	known[half] = false
	assert.Equal(t, known, again)
}

// TestFollowed checks that a log is continued only if no change can be missing in between.
func TestFollowed(t *testing.T) {
	c := continuous.NewClient(Dir(t.TempDir()))
	for _, test := range []struct {
		lsn, from, repeated uint64
		first               uint64 // 0: it is not continued
	}{
		{lsn: 10, from: 10, first: 1},
		{lsn: 10, from: 7, repeated: 5, first: 4},
		{lsn: 12, from: 7, repeated: 5, first: 6},
		{lsn: 13, from: 7, repeated: 5}, // the file was rolled back
		{lsn: 6, from: 7, repeated: 5},  // the changes after it are no longer in the journal
		{lsn: 0, from: 0},               // there was no journal
	} {
		var p packed
		for n := range uint64(3) {
			p.add(&engine.Change{Number: n + 1, Pos: n + 1, Time: continuous.FirstTime, Bytes: []byte("x")})
		}
		p.header.LSN = test.lsn
		require.NoError(t, p.encode())
		g := continuous.Generation{Name: continuous.GenerationName(1, test.lsn), Log: []continuous.Segment{p.Segment}}
		require.NoError(t, c.Put(t.Context(), g.Object(p.Name()), p.object))
		got, err := findLink(t.Context(), c, &g, &engine.Origin{LSN: test.from, Repeated: test.repeated})
		require.NoError(t, err)
		if test.first == 0 {
			assert.Nil(t, got, "%+v", test)
			continue
		}
		assert.Equal(t, &continuous.Link{Generation: g.Name, Change: 3, First: test.first}, got, "%+v", test)
	}
}

// TestFinder_Refuses checks that a point in time for which changes may be missing is rejected, with
// the nearest earlier one in the error. The latest state is also rejected if two databases have
// stored their changes concurrently.
func TestFinder_Refuses(t *testing.T) {
	c := continuous.NewClient(Dir(t.TempDir()))
	hour := func(n int) time.Time { return time.Date(2026, 12, 21, n, 0, 0, 0, time.UTC) }
	begin := func(number uint64, at time.Time) *continuous.Generation {
		g := &continuous.Generation{Number: number, Opening: number, Name: continuous.GenerationName(number, number)}
		object, err := continuous.EncodeObject(&continuous.StartHeader{Object: continuous.ObjectPrefix + "start" + continuous.Format1, Store: "x", Opening: number, Time: at}, nil)
		require.NoError(t, err)
		require.NoError(t, c.Put(t.Context(), g.Object(continuous.StartName), object))
		return g
	}
	commit := func(g *continuous.Generation, change uint64, at time.Time) {
		var p packed
		p.add(&engine.Change{Number: change, Time: at, Pos: change, Bytes: []byte("x")})
		require.NoError(t, p.encode())
		require.NoError(t, c.Put(t.Context(), g.Object(p.Name()), p.object))
	}
	find := func(when Moment) (uint64, *MomentError) {
		f, err := newFinder(t.Context(), c)
		require.NoError(t, err)
		to, err := f.find(t.Context(), when)
		var e *MomentError
		if err != nil {
			require.ErrorAs(t, err, &e)
		}
		return to.change, e
	}
	g := begin(1, hour(0))
	commit(g, 1, hour(1))
	commit(g, 2, hour(2))
	commit(g, 5, hour(5)) // 3 and 4 were never stored

	change, refused := find(Moment{Time: hour(1)})
	assert.Nil(t, refused)
	assert.EqualValues(t, 1, change)
	_, refused = find(Moment{Time: hour(4)})
	require.NotNil(t, refused)
	assert.EqualValues(t, 2, refused.Nearest.Pos)
	change, refused = find(Moment{})
	assert.Nil(t, refused)
	assert.EqualValues(t, 5, change)

	tempParent := begin(2, hour(3))
	commit(tempParent, 1, hour(3))
	_, refused = find(Moment{})
	require.NotNil(t, refused)
	assert.ErrorContains(t, refused, "specify the generation")
	change, refused = find(Moment{Generation: g.Name})
	assert.Nil(t, refused)
	assert.EqualValues(t, 5, change)
}
