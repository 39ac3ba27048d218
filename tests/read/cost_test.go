package read_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/counter"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The file of costlyCalls has this many games of one move, and the game "long" with as many moves.
const costItems = 5000

// A costlyCall is an operation that needs little work for each of its items.
type costlyCall struct {
	name      string
	items     int
	mostBytes uint64 // that it may allocate for an item
	run       func() error
}

// costlyCalls opens a new file whose records are all in the buckets, and returns calls on it.
func costlyCalls(tb testing.TB) []costlyCall {
	ctx, path := tb.Context(), filepath.Join(tb.TempDir(), "game.db")
	o := &savepoint.Options{NoVerify: true, RetainEvery: -1}
	kind := savepoint.Kind[counter.State]{Name: "counter", Events: savepoint.Events[counter.State]{"counted": counter.Counted{}}}
	db := dbtest.Open(tb, path, o)
	s, err := savepoint.Register(db, kind)
	require.NoError(tb, err)
	for i := range costItems {
		s.Go(ctx, fmt.Sprint(i), counter.Counted{By: 1})
		s.Go(ctx, "long", counter.Counted{By: 1})
	}
	require.NoError(tb, db.Close())
	db = dbtest.Open(tb, path, o)
	s, err = savepoint.Register(db, kind)
	require.NoError(tb, err)

	purged := 0
	return []costlyCall{
		{"Events", costItems, 400, func() error { return dbtest.FirstError(s.Events(ctx, "long", savepoint.EventRange{})) }},
		{"Feed", 2 * costItems, 1400, func() error {
			for r, err := range db.Feed(ctx, 0) {
				if err != nil || (r.ID == "long" && r.Seq == costItems) {
					return err
				}
			}
			return nil
		}},
		{"Query by tag", 2 * costItems, 550, func() error {
			_, err := s.Query(ctx, savepoint.Query{Tag: "none"})
			return err
		}},
		{"List", costItems, 400, func() error { return dbtest.FirstError(s.List(ctx, savepoint.ListOptions{})) }},
		{"List of 5", 5, 4000, func() error { return dbtest.FirstError(s.List(ctx, savepoint.ListOptions{Limit: 5})) }},
		{"Stats", 1, 20_000, func() error { db.Stats(); return nil }},
		{"Purge", 1, 160_000, func() error {
			purged++
			return s.Purge(ctx, fmt.Sprint(purged))
		}},
	}
}

// TestCalls_Allocation checks that a call allocates in proportion to what it touches. It must not
// run in parallel with other tests.
func TestCalls_Allocation(t *testing.T) {
	if long.Race() {
		t.Skip("the race detector disables pools")
	}
	for _, c := range costlyCalls(t) {
		least := ^uint64(0) // Background work also allocates.
		for range 5 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			require.NoError(t, c.run())
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
		}
		assert.LessOrEqual(t, least/uint64(c.items), c.mostBytes, "%s: bytes for each item", c.name)
	}
}

// BenchmarkCalls measures the calls of TestCalls_Allocation.
func BenchmarkCalls(b *testing.B) {
	for _, c := range costlyCalls(b) {
		if c.name == "Purge" { // It would run out of games; see BenchmarkPurgeAfter.
			continue
		}
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, c.run())
			}
		})
	}
}
