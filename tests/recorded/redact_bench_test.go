package recorded_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

// BenchmarkRedact_LongestWait measures how long a move waits for the redaction of a name that is in
// every state of a game of 10,000 moves. A state has about 4 KB.
func BenchmarkRedact_LongestWait(b *testing.B) {
	r := newRelease(0, withRule(func(g *dice, player string, die int) error {
		g.Scores[player] += die
		g.Banner = strings.Repeat("board ", 650)
		g.Rolls = g.Rolls[max(0, len(g.Rolls)-20):]
		return nil
	}))
	r.options.NoCompression = false
	running.Store(&r.rule)
	db, err := savepoint.Open(filepath.Join(b.TempDir(), "games.db"), &r.options)
	require.NoError(b, err)
	defer db.Close()
	games, err := savepoint.Register(db, r.kind)
	require.NoError(b, err)
	games.Go(b.Context(), "g", joined{host})
	games.Go(b.Context(), "g", joined{guest})
	for i := range 10_000 {
		games.Go(b.Context(), "g", rolled{i % 2})
	}
	require.NoError(b, db.Flush(b.Context()))

	var longest time.Duration
	var done atomic.Bool
	var player sync.WaitGroup
	player.Go(func() {
		for !done.Load() {
			began := time.Now()
			if _, err := games.Append(b.Context(), "g", rolled{}); err != nil {
				b.Error(err)
			}
			longest = max(longest, time.Since(began))
			time.Sleep(10 * time.Millisecond)
		}
	})
	for i := 0; b.Loop(); i++ {
		err := games.Redact(b.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
			r.Event = joined{fmt.Sprint("gone", i)}
			return nil
		})
		if err != nil {
			b.Error(err)
		}
	}
	done.Store(true)
	player.Wait()
	b.ReportMetric(float64(longest.Milliseconds()), "ms-longest-move")
}
