package bolt

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestFault_DiskFull fills a small disk and frees space again, 5 times.
func TestFault_DiskFull(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("root only: mounting a small disk")
	}
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("root only: mounting a small disk: ", err)
	}
	defer func() { assert.NoError(t, syscall.Unmount(dir, 0)) }()
	path := filepath.Join(dir, "test.db")
	e, err := openWith(path, config{noCompression: true})
	require.NoError(t, err)
	big := make([]byte, 60_000)
	acked := uint64(0)
	for round := range long.Pick(2, 5) {
		ballast := filepath.Join(dir, "ballast")
		require.NoError(t, os.WriteFile(ballast, nil, 0o600))
		f, err := os.OpenFile(ballast, os.O_WRONLY, 0)
		require.NoError(t, err)
		for err == nil && round > 0 {
			_, err = f.Write(big)
		}
		require.NoError(t, f.Close())
		full := 0
		for tries := 0; full == 0 && tries < 500; tries++ {
			w := writeOf("a", acked, 1)
			w.Events[0].Bytes = big
			w.TrimTo = acked // a trim frees pages, so the disk is full later
			if round == 0 {
				w.TrimTo = 0
			}
			err := commitSteps(e, stepOf(w))
			if err == nil {
				acked++
				continue
			}
			require.ErrorIs(t, err, engine.ErrDiskFull)
			require.ErrorIs(t, err, engine.ErrNothingStored)
			full++
			h, err := e.Load(context.Background(), "a", everything, func(it engine.Item) error { return it.Err })
			require.NoError(t, err)
			require.Equal(t, acked, h.Seq, "old data is readable")
		}
		if round == 0 {
			require.Positive(t, full)
			w := writeOf("a", acked, 1)
			w.TrimTo = acked
			err := commitSteps(e, stepOf(w))
			if err != nil {
				require.ErrorIs(t, err, engine.ErrNothingStored)
			} else {
				acked++
			}
		}
		require.NoError(t, os.Remove(ballast))
		if round > 0 {
			w := writeOf("a", acked, 1)
			w.TrimTo = acked
			require.NoError(t, commitSteps(e, stepOf(w)), "it works again by itself")
			acked++
		}
		if round == 0 {
			require.NoError(t, syscall.Mount("none", dir, "tmpfs", syscall.MS_REMOUNT, "size=12m"))
		}
	}
	require.NoError(t, e.Close())
	checkBolt(t, path)
}

// TestReserve_FullDisk fills a small disk to the last byte, with the database and unrelated files.
// Deletes, checkpoints, Close and Open must have the space they need, and free enough for the next
// writes to fit once some unrelated files are removed too.
func TestReserve_FullDisk(t *testing.T) {
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 2 << 20}, "growing": {journalBytes: 256 << 10, journalMaxBytes: 4 << 20}} {
		t.Run(mode, func(t *testing.T) {
			long.Sample(t, mode == "growing")
			dir := t.TempDir()
			if err := syscall.Mount("none", dir, "tmpfs", 0, "size=16m"); err != nil {
				t.Skip("root only: mounting a small disk: ", err)
			}
			defer func() { assert.NoError(t, syscall.Unmount(dir, 0)) }()
			path := filepath.Join(dir, "test.db")
			rng := rand.New(rand.NewPCG(1, 1))
			require.NoError(t, os.WriteFile(filepath.Join(dir, "large"), make([]byte, 4<<20), 0o600))
			e, err := openWith(path, o)
			require.NoError(t, err)
			seqs := map[string]uint64{}
			add := func() error {
				m := fmt.Sprint("m", rng.IntN(40))
				w := writeOf(m, seqs[m], 1)
				w.Events[0].Bytes = noise(rng, 3000)
				out := make([]engine.Result, 1)
				if err := errors.Join(e.Commit(t.Context(), []engine.Step{stepOf(w)}, out), out[0].Err); err != nil {
					return err
				}
				seqs[m]++
				return nil
			}
			for err == nil {
				err = add()
			}
			require.ErrorIs(t, err, engine.ErrDiskFull)
			others := filepath.Join(dir, "others")
			fill(t, others)
			for err = nil; err == nil; err = add() { // a checkpoint may have freed some space
			}
			require.ErrorIs(t, err, engine.ErrDiskFull)
			for i := range 30 {
				m := fmt.Sprint("m", i)
				s := removing(m, seqs[m])[[]string{"tombstone", "trim", "purge"}[i%3]]
				require.NoError(t, commitSteps(e, s), "delete %d", i)
				seqs[m] = s.Writes[0].Seq
				if i == 15 {
					require.NoError(t, e.Close())
					e, err = openWith(path, o)
					require.NoError(t, err)
					require.NoError(t, e.report.ReadOnly)
				}
			}
			for m, seq := range seqs {
				h, err := e.Load(t.Context(), m, everything, func(it engine.Item) error { return it.Err })
				require.NoError(t, err)
				require.Equal(t, seq, h.Seq)
			}
			require.NoError(t, errors.Join(os.Remove(others), os.Remove(filepath.Join(dir, "large"))))
			for range 100 {
				require.NoError(t, add())
			}
			require.NoError(t, e.Close())
			checkBolt(t, path)
		})
	}
}

// TestReserve_LargeGroup purges many machines in one group on a full disk. The changed pages do not
// all fit in addition to the pages that they replace.
func TestReserve_LargeGroup(t *testing.T) {
	for mode, o := range map[string]config{"direct": {}, "journal": {journalBytes: 512 << 10}} {
		t.Run(mode, func(t *testing.T) {
			long.Sample(t, mode == "journal")
			dir := t.TempDir()
			if err := syscall.Mount("none", dir, "tmpfs", 0, "size=6m"); err != nil {
				t.Skip("root only: mounting a small disk: ", err)
			}
			defer func() { assert.NoError(t, syscall.Unmount(dir, 0)) }()
			path := filepath.Join(dir, "test.db")
			rng := rand.New(rand.NewPCG(1, 1))
			e, err := openWith(path, o)
			require.NoError(t, err)
			seqs := map[string]uint64{}
			for i, full := 0, 0; full < 10; i++ {
				m := fmt.Sprint("m", i%1000)
				w := writeOf(m, seqs[m], 1)
				w.Events[0].Bytes = noise(rng, 1500)
				if err := commitSteps(e, stepOf(w)); err == nil {
					seqs[m]++
					continue
				}
				full++
				if e.journal != nil { // the checkpoint uses the space reserved for it
					require.NoError(t, makeCheckpoint(e, nil))
				}
			}
			fill(t, filepath.Join(dir, "others"))
			var steps []engine.Step
			for m, seq := range seqs {
				if rng.IntN(2) == 0 {
					steps = append(steps, stepOf(engine.Write{Machine: m, Expect: seq, Purge: true}))
				}
			}
			full := 0
			commit := e.opt.seams.commit
			e.opt.seams.commit = func(tx *buckets.Tx) error {
				err := commit(tx)
				if err != nil {
					full++
				}
				return err
			}
			require.NoError(t, commitSteps(e, steps...))
			require.Positive(t, full, "it fits immediately, so the test proves nothing")
			for _, s := range steps {
				h, err := e.Load(t.Context(), s.Writes[0].Machine, everything, func(engine.Item) error { return nil })
				require.NoError(t, err)
				require.Zero(t, h.Seq)
			}
			require.NoError(t, commitSteps(e, stepOf(writeOf("new", 0, 1))), "games continue")
			require.NoError(t, e.Close())
			checkBolt(t, path)
		})
	}
}

// fill creates a file that takes the remaining disk space.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	require.NoError(t, err)
	for size := 1 << 20; size >= 1; {
		if _, err := f.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
	require.NoError(t, f.Close())
}

// TestJournal_PiecesOnSmallDisk checks that the file is unchanged if the disk has no space for all
// pieces of a larger journal. It accepts as many writes as if no larger journal had been requested.
func TestJournal_PiecesOnSmallDisk(t *testing.T) {
	for size := 1376; size <= 1424; size += 8 { // the first piece fits, and leaves next to nothing
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			dir := t.TempDir()
			if err := syscall.Mount("none", dir, "tmpfs", 0, fmt.Sprintf("size=%dk", size)); err != nil {
				t.Skip("root only: mounting a small disk: ", err)
			}
			defer func() { assert.NoError(t, syscall.Unmount(dir, 0)) }()
			path := filepath.Join(dir, "test.db")
			rng := rand.New(rand.NewPCG(1, 1))
			e, err := openWith(path, config{journalBytes: 64 << 10})
			require.NoError(t, err)
			seq := busy(t, e, 0, 20)
			require.NoError(t, e.Close())
			e, err = openWith(path, config{journalBytes: 10 << 20})
			require.NoError(t, err)
			defer func() { assert.NoError(t, e.Close()) }()
			require.EqualValues(t, 64<<10, journalSize(e))
			for range 100 {
				w := writeOf("a", seq, 1)
				w.Events[0].Bytes = noise(rng, 3000)
				require.NoError(t, commitSteps(e, stepOf(w)), "%d of 100 writes were accepted", seq-20)
				seq++
			}
		})
	}
}
