package leaderboard

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project/leaderboard/testdata/release060"
)

// The name is in no game, so only its removal from the score can cause the vacuum.
func TestStoredName_LeavesTheFile(t *testing.T) {
	const name = "Zora Quist"
	for _, steps := range []string{"sweep", "erase", "erase sweep"} {
		path, uncompressed := tempFile(t), setup{options: savepoint.Options{NoCompression: true}}
		hasName := func() bool {
			file, err := os.ReadFile(path)
			require.NoError(t, err)
			return bytes.Contains(file, []byte(name))
		}
		l := uncompressed.openGames(t, path)
		count, _, err := release060.Open(l.duels, func(d *duel) release060.Player { return release060.Player{ID: d.Winner, Name: name} })
		require.NoError(t, err)
		l.play("g", "ann")
		l.ok(nil, count(l.ctx, "g"))
		l.close()
		require.True(t, hasName())

		l = uncompressed.open(t, path)
		l.play("", steps)
		l.close()
		assert.False(t, hasName(), steps)
	}
}
