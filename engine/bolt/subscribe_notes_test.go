package bolt

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/publish"
)

// Each start publishes the notes to the backup, so they must not grow with the number of keys.
func TestSubscribe_OmitsIndexesOfKeys(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "game.db"), config{})
	for _, name := range []string{"before", "keys/a/", "keys/a/7", "later"} {
		require.NoError(t, e.SetNote(t.Context(), name, []byte("value")))
	}
	require.NoError(t, e.view(func(tx *buckets.Tx) error {
		state := string(publish.NotesAndEras(tx))
		assert.Contains(t, state, "note/before")
		assert.Contains(t, state, "note/later")
		assert.NotContains(t, state, "note/keys/")
		return nil
	}))
}
