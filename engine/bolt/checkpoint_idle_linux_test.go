//go:build slow

package bolt

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/bolt/watch"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// rested runs an engine's idle handling the given number of times, and reports whether its file was
// replaced.
func rested(t *testing.T, e *Engine, times int) (replaced bool) {
	t.Helper()
	before, err := os.Stat(e.path)
	require.NoError(t, err)
	var c checkpointer
	e.VacuumAtRest(0, func() { replaced = true })
	for range times {
		c.idle(e.journal)
		waitFor(t, func() bool { return !e.vacuums.atRest.Load().busy.Load() })
	}
	after, err := os.Stat(e.path)
	require.NoError(t, err)
	require.Equal(t, replaced, !os.SameFile(before, after))
	return replaced
}

// roomy returns an engine whose journal takes most of its file, and whose idle handling runs only
// when the test triggers it.
func roomy(t *testing.T) *Engine {
	e, _ := small(t, 300)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	e.journal.checkpointer.stop()
	if free, _ := system.DiskSpace(e.file); free < 256<<20 {
		t.Skip("the disk has too little space for an automatic vacuum")
	}
	return e
}

func TestRest_NotWhileBusy(t *testing.T) {
	for pause, checkpoints := range map[time.Duration]bool{900 * time.Millisecond: false, 4 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 1 << 20})
			for start, n := time.Now(), 0; time.Since(start) < idleAfter; n++ {
				commitBolt(t, e, writeOf(fmt.Sprint(n), 0, 1))
				time.Sleep(pause)
			}
			require.Equal(t, checkpoints, e.memtable.Unstored().Bytes == 0, "a group every %v", pause)
			time.Sleep(idleAfter)
			require.Zero(t, e.memtable.Unstored().Bytes)
		})
	}
}

func TestRest_Shortens(t *testing.T) {
	e := roomy(t)
	want := holds(t, e)
	require.False(t, rested(t, e, 1), "groups have come lately")
	require.True(t, rested(t, e, 2))
	u, values, _ := usageOf(t, e)
	require.LessOrEqual(t, u.FileBytes, 2*values+8<<20)
	require.Equal(t, want, holds(t, e))
	commitBolt(t, e, writeOf("later", 0, 1))
	require.False(t, rested(t, e, 2), "it is short enough")
}

// TestRest_KeepsTheFile checks that an automatic vacuum never loses anything that only the old file
// has.
func TestRest_KeepsTheFile(t *testing.T) {
	e := roomy(t)
	require.True(t, releaseIdleResources(e.journal))
	s := idleVacuum{done: t.Fail}
	next := e.journal.journal.Load().Next()
	require.NoError(t, s.vacuumIfDue(e, next-1), "a group has come meanwhile")

	copier, err := os.Open(e.path)
	require.NoError(t, err)
	waitFor(t, func() bool { return e.copies.held.Load() > 0 })
	require.False(t, rested(t, e, 2), "it is being copied")
	require.NoError(t, copier.Close())
	waitFor(t, func() bool { return e.copies.held.Load() == 0 })

	require.NoError(t, withoutWrites(e, func() error {
		return e.handle.DB.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(buckets.Machines)
			key := []byte("machine 1")
			v := bytes.Clone(b.Get(key))
			v[format.HeaderLen] ^= 1
			return b.Put(key, v)
		})
	}))
	e.latest = watch.MetaPage{Path: e.path}
	require.ErrorIs(t, s.vacuumIfDue(e, next), errKeepFreePages)
}
