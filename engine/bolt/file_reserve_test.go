//go:build slow

package bolt

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestReserve_Lacking checks that, while the disk has no space for the reserve, steps that add data
// are rejected and steps that remove data are stored.
func TestReserve_Lacking(t *testing.T) {
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 64 << 10}} {
		t.Run(mode, func(t *testing.T) {
			full := false
			o.seams.allocate = func(*os.File, int64, int64) error {
				if full {
					return syscall.ENOSPC
				}
				return nil
			}
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
			for i := range 4 {
				commitBolt(t, e, writeOf(fmt.Sprint("m", i), 0, 3, 0, 3))
			}
			full = true
			e.reserve.Allocated = 0
			require.NoError(t, e.SetNote(t.Context(), "n", []byte("x")), "notes are small")
			out := make([]engine.Result, 2)
			i := 0
			for name, s := range removing("", 3) {
				s.Writes[0].Machine = fmt.Sprint("m", i)
				i++
				require.NoError(t, e.Commit(t.Context(), []engine.Step{stepOf(writeOf("new", 0, 1)), s}, out))
				require.ErrorIs(t, out[0].Err, engine.ErrDiskFull)
				require.NoError(t, out[1].Err, name)
			}
			full = false
			commitBolt(t, e, writeOf("new", 0, 1))
		})
	}
}

// TestReserve_NotSupported checks that no write is rejected on a file system without preallocation.
func TestReserve_NotSupported(t *testing.T) {
	calls := 0
	o := config{seams: seams{allocate: func(*os.File, int64, int64) error { calls++; return syscall.EOPNOTSUPP }}}
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	for i := range uint64(5) {
		commitBolt(t, e, writeOf("m", i, 1))
	}
	require.Equal(t, 1, calls)
}

// TestReserve_AsksOnce checks that space that is already allocated is not requested again, because
// that costs time for each page, and that not every group requests space.
func TestReserve_AsksOnce(t *testing.T) {
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}} {
		t.Run(mode, func(t *testing.T) {
			var have, calls int64
			o.seams.allocate = func(_ *os.File, from, to int64) error {
				require.GreaterOrEqual(t, from, have)
				require.Greater(t, to, from)
				have = to
				calls++
				return nil
			}
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
			rng := rand.New(rand.NewPCG(1, 1))
			const groups = 300
			for i := range uint64(groups) {
				w := writeOf("m", i, 1)
				w.Events[0].Bytes = noise(rng, 5000)
				commitBolt(t, e, w)
			}
			require.Greater(t, calls, int64(1))
			require.Less(t, calls, int64(groups/10))
			require.Greater(t, have, e.name.Size.Load())
		})
	}
}

// smallDisk is a disk for one file, simulated: it allocates no more than size bytes.
type smallDisk struct {
	size int64
	e    *Engine
	rng  *rand.Rand
	seqs map[string]uint64 // of the machines in the file
}

func (d *smallDisk) allocate(_ *os.File, _, to int64) error {
	if to > d.size {
		return syscall.ENOSPC
	}
	return nil
}

// commit stores the steps. It fails the test if the pages need more than the disk has then.
func (d *smallDisk) commit(t *testing.T, steps []engine.Step) []engine.Result {
	t.Helper()
	out := make([]engine.Result, len(steps))
	require.NoError(t, d.e.Commit(t.Context(), steps, out))
	require.LessOrEqual(t, d.e.name.Size.Load(), d.size, "a transaction did not fit")
	return out
}

// fill adds events of up to size bytes to random machines until the disk is full, and returns the
// bytes it has added.
func (d *smallDisk) fill(t *testing.T, machines, size int) (added int) {
	t.Helper()
	for {
		var steps []engine.Step
		before := maps.Clone(d.seqs)
		bytes := 0
		for range 1 + 20_000/size {
			m := fmt.Sprint("m", d.rng.IntN(machines))
			w := writeOf(m, d.seqs[m], 1)
			w.Events[0].Bytes = noise(d.rng, 1+d.rng.IntN(size))
			steps = append(steps, stepOf(w))
			d.seqs[m]++
			bytes += len(w.Events[0].Bytes)
		}
		if out := d.commit(t, steps); out[0].Err != nil { // all steps of the group are rejected together
			require.ErrorIs(t, out[0].Err, engine.ErrDiskFull)
			d.seqs = before
			return added
		}
		added += bytes
	}
}

// purge removes half of the machines.
func (d *smallDisk) purge(t *testing.T) {
	t.Helper()
	names := slices.Sorted(maps.Keys(d.seqs))
	d.rng.Shuffle(len(names), func(i, k int) { names[i], names[k] = names[k], names[i] })
	for some := range slices.Chunk(names[len(names)/2:], 20) {
		var steps []engine.Step
		for _, m := range some {
			steps = append(steps, stepOf(engine.Write{Machine: m, Expect: d.seqs[m], Purge: true}))
			delete(d.seqs, m)
		}
		for _, r := range d.commit(t, steps) {
			require.NoError(t, r.Err)
		}
	}
}

// TestReserve_OnlyDeletesFree repeatedly fills a disk on which only deletes free space, deletes a
// random half of the machines, and fills it again.
//   - Deletes and checkpoints always fit.
//   - At least an eighth of the original amount can be written again, even after a reopen. This
//     also holds for tiny events, dozens to a page, because pages that lose half of them are
//     merged.
func TestReserve_OnlyDeletesFree(t *testing.T) {
	t.Parallel()
	for seed := range long.Seeds(t, long.N(t, 1, 200)) {
		for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 512 << 10}} {
			for machines, size := range map[int]int{100: 20_000, 1000: 3000, 2000: 100, 20_000: 60, 1_000_000: 30} {
				t.Run(fmt.Sprint(mode, " ", machines, " machines, events of ", size, ", seed ", seed), func(t *testing.T) {
					long.Sample(t, mode == "journal" && machines == 100)
					d := &smallDisk{size: 6 << 20, rng: rand.New(rand.NewPCG(seed, uint64(size))), seqs: map[string]uint64{}}
					o.seams.allocate = d.allocate
					path := filepath.Join(t.TempDir(), "test.db")
					d.e = openAt(t, path, o)
					first := d.fill(t, machines, size)
					for round := range 2 {
						d.purge(t)
						if round > 0 {
							require.NoError(t, d.e.Close())
							d.e = openAt(t, path, o)
						}
						require.Greater(t, d.fill(t, machines, size), first/8, "of %d bytes, in round %d", first, round)
					}
				})
			}
		}
	}
}

// TestReserve_GiveBack checks that a file that releases its reserve keeps enough space to
// checkpoint the groups that are only in the journal.
func TestReserve_GiveBack(t *testing.T) {
	full := false
	o := config{journalBytes: 8 << 20, seams: seams{allocate: func(f *os.File, from, to int64) error {
		if full {
			return syscall.ENOSPC
		}
		return f.Truncate(to)
	}}}
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 400 {
		w := writeOf(fmt.Sprint("m", i), 0, 1)
		w.Events[0].Bytes = noise(rng, 10_000)
		require.NoError(t, commitSteps(e, stepOf(w)))
	}
	e.reserve.ReleaseSpace(e.memtable.Unstored())
	full = true // others have taken the rest of the disk
	have := e.reserve.Allocated
	require.NoError(t, makeCheckpoint(e, nil))
	require.LessOrEqual(t, e.name.Size.Load(), have, "the checkpoint did not fit")
	require.True(t, releaseIdleResources(e.journal))
	info, err := e.file.Stat()
	require.NoError(t, err)
	require.Less(t, info.Size(), have, "it is given back when nothing is left to store")
	e.writing.Lock() // a group is committed, or Close waits for the checkpointer
	defer e.writing.Unlock()
	require.False(t, releaseIdleResources(e.journal))
}

// TestReserve_FreeSpace checks that, without preallocation, a nearly full disk rejects steps that
// add data, accepts deletes, and accepts everything again once it has space.
func TestReserve_FreeSpace(t *testing.T) {
	var free atomic.Int64
	free.Store(1 << 30)
	o := config{journalBytes: 64 << 10}
	o.seams.allocate = func(*os.File, int64, int64) error { return errors.ErrUnsupported }
	o.seams.unreserved = func(*os.File) (int64, int64) { return free.Load(), 1 << 40 }
	e := openAt(t, filepath.Join(t.TempDir(), "game.db"), o)
	commitBolt(t, e, writeOf("a", 0, 1))
	large := writeOf("b", 0, 1)
	large.Events[0].Bytes = make([]byte, 2<<20) // On Windows, the file has room for less.

	free.Store(100 << 10)
	require.ErrorIs(t, commitSteps(e, stepOf(large)), engine.ErrDiskFull)
	commitBolt(t, e, engine.Write{Machine: "a", Expect: 1, Purge: true})
	free.Store(1 << 30)
	commitBolt(t, e, large)
}
