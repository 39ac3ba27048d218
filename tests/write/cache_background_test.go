package write_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// The snapshots that idle games get after a start do not make the cache look too small.
func TestCache_BackgroundSnapshotsAreNoPressure(t *testing.T) {
	const games = 5
	path := filepath.Join(t.TempDir(), "games.db")
	synctest.Test(t, func(t *testing.T) {
		open := func(k savepoint.Kind[savepoint.Doc]) *savepoint.Store[savepoint.Doc] {
			// A game stays in the cache if the verification happens to be looking at it.
			db, err := savepoint.Open(path, &savepoint.Options{NoVerify: true})
			require.NoError(t, err)
			t.Cleanup(func() { db.Close() })
			s, err := savepoint.Register(db, k)
			require.NoError(t, err)
			return s
		}
		earlier := document.Kind("room")
		earlier.Unrecorded = true
		earlier.Snapshot.OnClose = savepoint.Off
		s := open(earlier)
		for i := range games {
			_, err := s.Append(t.Context(), fmt.Sprint(i), document.Transition{To: "turn"})
			require.NoError(t, err)
		}
		require.NoError(t, s.DB().Close())

		next := document.Kind("room")
		next.Unrecorded = true
		s = open(next)
		time.Sleep(5 * time.Minute)
		cache := s.DB().Stats().Cache
		assert.EqualValues(t, games, cache.Evicted)
		assert.Equal(t, cache.Evicted, cache.Expired)
		assert.Zero(t, cache.Misses)
	})
}
