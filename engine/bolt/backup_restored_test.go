//go:build slow

package bolt

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/restored"
)

// TestMarkRestored checks that only the first read-write Open reports the mark.
func TestMarkRestored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	original := filepath.Join(dir, "game.db")
	path := filepath.Join(dir, "copy.db")
	e, err := openWith(original, config{})
	require.NoError(t, err)
	_, err = e.Backup(t.Context(), path, engine.BackupOptions{})
	require.NoError(t, err)
	require.NoError(t, e.Close())
	require.ErrorContains(t, restored.Mark(original, 7, 9, time.Now()), "not a backup")

	require.NoError(t, restored.Mark(path, 7, 9, time.Now()))
	checkBolt(t, path)
	open := func() engine.Origin {
		f := &follower{t: t}
		e, err := openWith(path, config{subscriber: f})
		require.NoError(t, err)
		assert.True(t, e.report.Content.OK())
		require.ErrorIs(t, restored.Mark(path, 7, 9, time.Now()), engine.ErrLocked)
		require.NoError(t, e.Close())
		return f.origin
	}
	first := open()
	assert.EqualValues(t, 7, first.Before)
	assert.EqualValues(t, 9, first.Restored)
	second := open()
	assert.Equal(t, first.Opening, second.Before)
	assert.Zero(t, second.Restored)
}
