package growth

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/report"
)

// BenchmarkBackup measures a continuous backup to a directory. The costs include both the
// database's disk and the target:
//
//   - period: 100 moves, and the check at the end of the period (Backup.Every, by default an hour);
//   - restart: what the backup does at a clean start, until it has stored its first segment;
//   - copy: the full copy that follows 24 periods.
func BenchmarkBackup(b *testing.B) {
	for _, finished := range agedSizes() {
		b.Run(fmt.Sprint("games=", finished), func(b *testing.B) {
			path := agedFile(b, finished)
			for b.Loop() {
				benchmarkBackup(b, path, finished)
			}
		})
	}
}

func benchmarkBackup(b *testing.B, path string, finished int) {
	target := &gated{Target: backup.Dir(b.TempDir())}
	var games *savepoint.Store[cardGame]
	// open returns with the database at rest, and the backup waiting for the gate.
	open := func(every time.Duration) {
		if games != nil {
			require.NoError(b, games.DB().Shutdown(context.Background()))
		}
		target.gate.Lock()
		o := savepoint.Options{NoVerify: true, ScrubEvery: -1, Backup: backup.Options{Target: target, Every: every}}
		games = openGames(b, path, o, cardKind())
		for busy := true; busy; {
			busy = costOf(b, func() { time.Sleep(300 * time.Millisecond) }).cpu > 3*time.Millisecond
		}
	}
	await := func(done func(s report.ContinuousStats) bool) {
		for s := games.DB().Stats().Continuous; !done(s); s = games.DB().Stats().Continuous {
			require.Empty(b, s.Error+s.CopyError)
			time.Sleep(100 * time.Millisecond)
		}
	}
	copied := func(s report.ContinuousStats) bool { return s.Copies > 0 }
	stored := func(s report.ContinuousStats) bool { return !s.Incomplete && s.Waiting == 0 }
	defer func() { require.NoError(b, games.DB().Shutdown(context.Background())) }()

	open(time.Hour)
	target.gate.Unlock()
	await(copied)
	first := games.DB().Stats().Continuous.Copy

	var restart cost
	for range 2 { // Only the first start after a full copy reads its list of chunks.
		open(time.Hour)
		restart = costOf(b, func() {
			target.gate.Unlock()
			await(stored)
		})
	}
	reportCost(b, "restart", restart)

	// The first copy must be younger than 24 periods, however long it took. So the length of the
	// period varies, and its idle time is not measured.
	every := max(2*time.Second, time.Since(first)/8)
	open(every)
	target.gate.Unlock()
	await(func(s report.ContinuousStats) bool { return !s.Checked.IsZero() })
	target.gate.Lock()
	moves := costOf(b, func() {
		moveInPlay(b, games, finished)
		await(stored)
	})
	moved := time.Now()
	time.Sleep(every)
	check := costOf(b, func() {
		target.gate.Unlock()
		await(func(s report.ContinuousStats) bool { return s.Checked.After(moved) })
	})
	reportCost(b, "period", cost{moves.cpu + check.cpu, moves.read + check.read, moves.written + check.written})
	require.Zero(b, games.DB().Stats().Continuous.Copies)

	open(time.Since(first) / 24)
	reportCost(b, "copy", costOf(b, func() {
		target.gate.Unlock()
		await(copied)
		// The next check comes after the prune that follows the copy.
		await(func(s report.ContinuousStats) bool { return s.Checked.After(s.Copy) || s.Copies > 1 })
	}))
	require.EqualValues(b, 1, games.DB().Stats().Continuous.Copies)
}

// gated is a target that cannot be listed while its gate is locked. A backup begins with a list.
type gated struct {
	backup.Target
	gate sync.RWMutex
}

func (g *gated) ListPage(ctx context.Context, prefix, token string) ([]string, string, error) {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.Target.ListPage(ctx, prefix, token)
}
