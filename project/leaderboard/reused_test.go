package leaderboard

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// A process without the leaderboard purges a game whose records Run has read, and starts another
// under its ID. The lost win is reported. A clock that is set back causes no such report.
func TestRun_ReportsPurgeOfReusedID(t *testing.T) {
	for steps, lost := range map[string]bool{"purge pass": true, "purge pass pass": true, "delete": false} {
		t.Run(steps, func(t *testing.T) {
			var hours atomic.Int64
			now := func() time.Time { return time.Unix(1e9+3600*hours.Load(), 0) }
			l := setup{options: savepoint.Options{Now: now}}.openGames(t, savepoint.Memory)
			l.play("g", "pass")
			hours.Store(-1)
			l.play("g", "ann")
			page, err := l.duels.DB().Query(l.ctx, savepoint.Query{})
			require.NoError(t, err)
			hours.Store(1)
			l.play("g", steps+" pass")

			l.Board, err = New(l.duels, duelWinner, nil)
			require.NoError(t, err)
			require.NoError(t, l.handle(l.ctx, page.Records))
			l.close()
			if lost {
				assert.Contains(t, l.logged.String(), "its win is lost")
			} else {
				assert.NotContains(t, l.logged.String(), "its win is lost")
			}
		})
	}
}
