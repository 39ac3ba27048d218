//go:build slow

package bolt

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// backUpKilled opens a file that was not closed read-only, and backs it up twice to the same path.
// The copy must hold want and have an empty journal, and the file must not change.
func backUpKilled(t *testing.T, path, want string) {
	t.Helper()
	before, err := os.ReadFile(path)
	require.NoError(t, err)
	r, err := openWith(path, config{readOnly: true})
	require.NoError(t, err)
	require.True(t, r.report.Replay.InMemory)
	for range 2 {
		rep, err := r.Backup(t.Context(), path+".copy", engine.BackupOptions{})
		require.NoError(t, err)
		assert.Empty(t, rep.Kept)
		assert.Equal(t, r.counts.last.Load(), rep.Pos)
		assert.Equal(t, r.counts.machines.Load(), rep.Machines)
	}
	_, err = r.Backup(t.Context(), path+".stream", engine.BackupOptions{Stream: io.Discard})
	require.ErrorIs(t, err, engine.ErrReadOnly, "a stream would omit the journal's records")
	require.NoError(t, r.Close())
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Equal(before, after), "the backup has changed the file")

	copied, err := os.ReadFile(path + ".copy")
	require.NoError(t, err)
	for _, part := range journalIn(t, path+".copy").Records() {
		assert.Zero(t, len(bytes.Trim(copied[part[0]:part[1]], "\x00")), "the copy's journal is empty")
	}
	c := openAt(t, path+".copy", journalConfigs["Small"])
	assert.True(t, c.report.Identity.Backup)
	assert.Equal(t, want, holds(t, c))
}

// TestBackup_NotClosed backs up a file whose latest writes are only in its journal.
func TestBackup_NotClosed(t *testing.T) {
	for name, o := range map[string]config{"OnePiece": journalConfigs["Small"], "Pieces": {journalBytes: 2 * maxSinglePieceJournal}} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "OnePiece")
			path := filepath.Join(t.TempDir(), "game.db")
			e, err := openWith(path, o)
			require.NoError(t, err)
			commitBolt(t, e, writeOf("a", 0, 2, 1))
			require.NoError(t, e.journal.checkpoint(nil))
			commitBolt(t, e, writeOf("a", 2, 2, 4))
			commitBolt(t, e, writeOf("b", 0, 1))
			want := holds(t, e)
			killBolt(e)
			backUpKilled(t, path, want)
		})
	}
}

// TestBackup_KilledInCheckpoint backs up the files that a crash leaves between two parts of a
// checkpoint.
func TestBackup_KilledInCheckpoint(t *testing.T) {
	const machines = 3
	path := filepath.Join(t.TempDir(), "test.db")
	seen := &commits{n: -1}
	o := journalConfigs["Small"]
	o.partMachines = 1
	o.seams.commit = seen.of(t, path)
	e := openAt(t, path, o)
	for i := range machines {
		commitBolt(t, e, writeOf(fmt.Sprint("m", i), 0, 2, 1, 2))
	}
	want := holds(t, e)
	seen.reset(0, 0)
	require.NoError(t, e.journal.checkpointInParts())
	for _, path := range seen.reset(-1, 0)[:machines] {
		backUpKilled(t, path, want)
	}
}
