//go:build slow

package bolt

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
)

func bytesOfFile(t *testing.T, path string) []byte {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return b
}

// createMachines commits one group for each machine in [from, to).
func createMachines(t *testing.T, e *Engine, from, to int) {
	for i := from; i < to; i++ {
		require.NoError(t, commitSteps(e, stepOf(libraryWrite(machineName(i), 1))))
	}
}

// The backup of a copy that is adopted read-only must not keep the records after the gap.
func TestFreshRing_BackupOfReadOnlyAdoption(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, journalConfigs["Small"])
	require.NoError(t, err)
	createMachines(t, e, 0, 8)
	killBolt(e)
	file := bytesOfFile(t, path)
	clear(file[journalIn(t, path).Records()[0][0]:][:journal.Align])

	backup := filepath.Join(t.TempDir(), "backup.db")
	_, err = openAt(t, write(t, file), config{adoptCopy: true, readOnly: true}).Backup(t.Context(), backup, engine.BackupOptions{})
	require.NoError(t, err)
	e = openAt(t, backup, journalConfigs["Small"])
	createMachines(t, e, 10, 11)
	want := holds(t, e)
	killBolt(e)
	require.Equal(t, want, holds(t, openAt(t, backup, journalConfigs["Small"])))
}

// If the latest meta page is lost after an adoption, Open must keep the acknowledged writes.
func TestFreshRing_MetaFallsBack(t *testing.T) {
	t.Run("gap", func(t *testing.T) { adoptAndLoseMeta(t, fileWithGap(t)) })
	t.Run("complete", func(t *testing.T) {
		path, _ := killedFile(t, journalConfigs["Small"], 12)
		adoptAndLoseMeta(t, path)
	})
}

func adoptAndLoseMeta(t *testing.T, path string) {
	o := journalConfigs["Small"]
	adopting := o
	adopting.adoptCopy = true
	e, err := openWith(path, adopting)
	require.NoError(t, err)
	createMachines(t, e, 0, 3)
	want := holds(t, e)
	var latest int64
	require.NoError(t, e.view(func(tx *buckets.Tx) error { latest = int64(tx.Bolt.ID()%2) * e.handle.PageSize(); return nil }))
	killBolt(e)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, 512), latest)
	require.NoError(t, err)
	require.NoError(t, f.Close())

	e, err = openWith(path, o)
	require.NoError(t, err)
	defer e.Close()
	require.True(t, e.report.MetaDamaged)
	require.Equal(t, want, holds(t, e))
}

// A closed file needs nothing from its ring, so a foreign ring must not prevent its replacement.
func TestFreshRing_ForeignRing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	e, err := openWith(path, journalConfigs["Small"])
	require.NoError(t, err)
	createMachines(t, e, 0, 3)
	want := holds(t, e)
	require.NoError(t, e.Close())
	s := journalIn(t, path)
	s.Head.ID[0]++
	file := bytesOfFile(t, path)
	copy(file[s.Place.Offset:], s.Head.Append(nil))

	require.Equal(t, want, holds(t, openAt(t, write(t, file), config{adoptCopy: true, journalBytes: 256 << 10})))
}
