//go:build slow

package bolt

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Any corruption in a file that was not closed calls for a full check; see the package comment.
func TestOpen_KilledLargeFileWithCorruptSums(t *testing.T) {
	c := deferred(64 << 10)
	c.maxHeadsAtOpen = 1000
	path := crowdedFile(t, 20, c)
	writeAndKill(t, path, c)

	var sums, head []byte
	e, err := openWith(path, config{readOnly: true})
	require.NoError(t, err)
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		sums = slices.Concat(buckets.SumsKey, tx.Counters.Get(buckets.SumsKey)[:1])
		head = slices.Clone(tx.Machines.Get([]byte(machineName(15))))
		return nil
	}))
	require.NoError(t, e.Close())
	// The checksums of both meta pages are affected.
	require.NotZero(t, damageAt(t, path, sums, func(at int64) int64 { return at + int64(len(buckets.SumsKey)+format.HeaderLen) }))
	require.NotZero(t, damageAt(t, path, head, func(at int64) int64 { return at + int64(len(head)) - 1 }))

	e = openCorrupt(t, path, c)
	require.Equal(t, 1, e.report.DamagedHeads, "report: %+v", e.report)
	require.True(t, e.report.Check.Whole)
}

// If Open goes on with the minimal ring of an adopted copy, the loss of the latest meta page must
// not hide the groups in that ring.
func TestFreshRing_KeptAndMetaFallsBack(t *testing.T) {
	nearlyFull := config{journalBytes: 16 << 20}
	nearlyFull.seams.allocate = func(_ *os.File, _, to int64) error {
		if to > 8<<20 {
			return syscall.ENOSPC
		}
		return nil
	}
	for name, o := range map[string]config{"no space for a larger ring": nearlyFull, "smallest ring": {journalBytes: 8 << 10}} {
		t.Run(name, func(t *testing.T) {
			o.adoptCopy = true
			path, _ := killedFile(t, journalConfigs["Small"], 12)
			writeAndLoseMeta(t, path, o)
		})
	}
}

// The same goes for the first ring of a file.
func TestFirstRing_MetaFallsBack(t *testing.T) {
	t.Run("new file", func(t *testing.T) {
		writeAndLoseMeta(t, filepath.Join(t.TempDir(), "game.db"), journalConfigs["Small"])
	})
	t.Run("file without a journal", func(t *testing.T) { writeAndLoseMeta(t, machinesFile(t), journalConfigs["Small"]) })
}

// writeAndLoseMeta commits one group, kills the engine and destroys the latest meta page. Open must
// then keep the group or fail.
func writeAndLoseMeta(t *testing.T, path string, o config) {
	e, err := openWith(path, o)
	require.NoError(t, err)
	createMachines(t, e, 0, 1)
	want := e.counts.machines.Load()
	var latest int64
	require.NoError(t, e.view(func(tx *buckets.Tx) error { latest = int64(tx.ID()%2) * e.handle.PageSize(); return nil }))
	killBolt(e)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, 512), latest)
	require.NoError(t, err)
	require.NoError(t, f.Close())

	o.adoptCopy = false
	e, err = openWith(path, o)
	if err != nil {
		t.Log(err)
		require.ErrorIs(t, err, engine.ErrCorrupt)
		return
	}
	defer e.Close()
	require.Equal(t, want, e.counts.machines.Load(), "machines; MetaDamaged is %t", e.report.MetaDamaged)
}
