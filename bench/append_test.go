package bench_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/reference"
)

// BenchmarkAppend measures durable appends to cached games. Each writer waits until its move is on
// disk before it makes the next one.
func BenchmarkAppend(b *testing.B) {
	for _, c := range []struct {
		name       string
		strategy   savepoint.Strategy
		unrecorded bool
	}{
		{"Hybrid", savepoint.Hybrid, false},
		{"Unrecorded", savepoint.Hybrid, true},
		{"EventSourced", savepoint.EventSourced, false},
		{"SnapshotOnly", savepoint.SnapshotOnly, false},
		{"Versioned", savepoint.Versioned, false},
	} {
		b.Run(c.name, func(b *testing.B) {
			k := reference.Kind()
			k.Strategy = c.strategy
			k.Unrecorded = c.unrecorded
			f := newFile(b, sized(250), 10, k) // A state reaches its full size after ten moves.
			for _, writers := range []int{1, 64} {
				b.Run(fmt.Sprint("writers=", writers), func(b *testing.B) {
					f.inRounds(b, k, 200_000, func(s *store, n int) {
						measureAppends(b, s, f.ids, c.strategy, writers, n)
					})
					reportRate(b, b.N, "appends")
				})
			}
		})
	}
}

// measureAppends times n appends, and checks that they were stored as the strategy requires.
func measureAppends(b *testing.B, s *store, ids []string, strategy savepoint.Strategy, writers, n int) {
	// The first writes after Open load the games, allocate the journal, and get extra checks.
	appendMoves(b, s, ids, 64, 4*len(ids))
	before := s.DB().Stats()
	timed(b, func() { appendMoves(b, s, ids, writers, n) })
	after := s.DB().Stats()

	require.EqualValues(b, n, after.Saves-before.Saves, "durable appends")
	require.Equal(b, before.Cache.Misses, after.Cache.Misses, "games that were not cached")
	syncs := int(after.Groups - before.Groups)
	require.GreaterOrEqual(b, syncs*writers, n, "a sync covers at most one append of each writer")
	snapshots := after.Snapshots - before.Snapshots
	switch strategy {
	case savepoint.SnapshotOnly:
		require.EqualValues(b, n, snapshots, "each append stores the state")
	case savepoint.EventSourced:
		require.Zero(b, snapshots, "snapshots")
	default:
		// A slow host may store more, because the default policy also depends on time.
		perGame := n / len(ids)
		require.GreaterOrEqual(b, int(snapshots), perGame/100*len(ids), "a snapshot every 100 moves")
	}
}

// appendMoves makes n moves, in the games in turn.
func appendMoves(b *testing.B, s *store, ids []string, writers, n int) {
	ctx := b.Context()
	moves := randomMoves()
	var next atomic.Int64
	write := func() {
		for {
			i := int(next.Add(1)) - 1
			if i >= n {
				return
			}
			if _, err := s.Append(ctx, ids[i%len(ids)], moves[i%len(moves)]); err != nil {
				b.Error(err)
				return
			}
		}
	}
	var all sync.WaitGroup
	for range writers {
		all.Go(write)
	}
	all.Wait()
}
