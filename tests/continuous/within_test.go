package continuous_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// TestWithin_Backup checks that the backup gets a write with Within once it is stored in the file,
// whether its delay runs out or Close ends it, and that the wait does not count as lag.
func TestWithin_Backup(t *testing.T) {
	t.Parallel()
	for name, journal := range map[string]int64{"journal": 0, "no journal": -1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				target, path := &fakestore.Memory{}, filepath.Join(t.TempDir(), "games.db")
				g := openGames(t, path, savepoint.Options{Journal: journal, Backup: backup.Options{Target: target}})
				inBackup := func() map[string]string {
					restored, _ := restore(t, target, backup.Moment{})
					return contents(t, restored)
				}
				leaveWaiting := func() (last *savepoint.Ack) {
					for i, id := range []string{"game-0", "new", "game-0"} {
						move := document.Transition{Action: "tick", Update: map[string]any{"move": i}}
						last = g.Go(t.Context(), id, move, savepoint.Within(time.Minute))
					}
					return last
				}
				g.play(t, 5)
				g.stored(t)
				before := g.contents(t)

				ack := leaveWaiting()
				time.Sleep(50 * time.Second)
				assert.Equal(t, before, inBackup(), "the backup is never ahead of the file")
				assert.Zero(t, g.db.Stats().Continuous.Behind)

				<-ack.Done()
				require.NoError(t, ack.Err())
				g.stored(t)
				afterDelay := inBackup()
				assert.Contains(t, afterDelay, "new")
				assert.Equal(t, g.contents(t), afterDelay)

				ack = leaveWaiting()
				began := time.Now()
				require.NoError(t, g.db.Close())
				assert.Less(t, time.Since(began), 10*time.Second, "Close waits for the delay")
				require.NoError(t, ack.Err())
				assert.EqualValues(t, 5, ack.Head().Seq)
				assert.NotEqual(t, afterDelay, contents(t, path))
				assert.Equal(t, contents(t, path), inBackup())
			})
		})
	}
}
