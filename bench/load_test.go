package bench_test

import (
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/reference"
)

// replayed counts the calls of countedMove.Apply.
var replayed atomic.Int64

// countedMove reads a stored Move, and shows how many events a load has replayed.
type countedMove reference.Move

func (m countedMove) Apply(s *match, meta savepoint.Meta) error {
	replayed.Add(1)
	return reference.Move(m).Apply(s, meta)
}

// BenchmarkView reads a cached game without copying its state.
func BenchmarkView(b *testing.B) {
	read := func(*savepoint.State[match]) error { return nil }
	fromCache(b, "views", func(s *store, id string) error { return s.View(b.Context(), id, read) })
}

// BenchmarkLoad measures Load from each place that a state can come from. Except in the first row
// the cache is off, but the file is in the operating system's page cache.
func BenchmarkLoad(b *testing.B) {
	b.Run("cache", func(b *testing.B) {
		fromCache(b, "loads", func(s *store, id string) error {
			_, err := s.Load(b.Context(), id)
			return err
		})
	})
	unrecorded, next := reference.Kind(), nextVersion()
	unrecorded.Unrecorded, next.Unrecorded = true, true
	eventSourced := unrecorded
	eventSourced.Strategy = savepoint.EventSourced
	for _, c := range []struct {
		name           string
		writer, reader kind
		moves, replays int
		migrates       bool
	}{
		{"snapshot", reference.Kind(), reference.Kind(), 100, 0, false},
		{"snapshot_and_50_moves", reference.Kind(), reference.Kind(), 150, 0, false},
		{"Unrecorded/snapshot_and_50_events", unrecorded, unrecorded, 150, 50, false},
		{"Unrecorded/100_events", eventSourced, eventSourced, 100, 100, false},
		{"Unrecorded/older_version", unrecorded, next, 150, 50, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			f := newFile(b, sized(100), c.moves, c.writer)
			k := c.reader
			k.Events = savepoint.Events[match]{"move": countedMove{}}
			o := savepoint.Options{ReadOnly: true, Cache: savepoint.CacheOptions{Off: true}}
			withDB(b, f.path, o, k, func(s *store) {
				replayed.Store(0)
				migratedMoves.Store(0)
				for i := 0; b.Loop(); i++ {
					if _, err := s.Load(b.Context(), f.ids[i%len(f.ids)]); err != nil {
						b.Fatal(err)
					}
				}
				require.EqualValues(b, b.N, s.DB().Stats().Cache.Misses, "loads from the file")
				// In a sample of loads, the library replays the events again to check the state.
				want := int64(b.N * c.replays)
				require.GreaterOrEqual(b, replayed.Load(), want, "replayed events")
				require.LessOrEqual(b, replayed.Load(), 2*want, "replayed events")
				if c.migrates {
					require.GreaterOrEqual(b, migratedMoves.Load(), want, "migrated events")
				}
			})
			reportRate(b, b.N, "loads")
		})
	}
}

// BenchmarkAt reads each of the first 100 states of a game in turn. The process has played the game
// itself, so it does not have to check a replay for changed rules.
func BenchmarkAt(b *testing.B) {
	const moves = 100
	for _, name := range []string{"Hybrid", "Unrecorded"} {
		b.Run(name, func(b *testing.B) {
			k := reference.Kind()
			k.Unrecorded = name == "Unrecorded"
			ids := gameIDs(1)
			withDB(b, filepath.Join(b.TempDir(), "game.db"), savepoint.Options{}, k, func(s *store) {
				appendMoves(b, s, ids, 1, moves)
				for i := uint64(0); b.Loop(); i++ {
					if _, err := s.At(b.Context(), ids[0], savepoint.AtSeq(1+i%moves)); err != nil {
						b.Fatal(err)
					}
				}
			})
			reportRate(b, b.N, "states")
		})
	}
}

// fromCache measures a read of games that are in the cache.
func fromCache(b *testing.B, things string, read func(s *store, id string) error) {
	f := newFile(b, sized(100), 10, reference.Kind())
	withDB(b, f.path, savepoint.Options{}, reference.Kind(), func(s *store) {
		require.NoError(b, s.Warm(b.Context(), f.ids...))
		before := s.DB().Stats().Cache.Misses
		for i := 0; b.Loop(); i++ {
			if err := read(s, f.ids[i%len(f.ids)]); err != nil {
				b.Fatal(err)
			}
		}
		require.Equal(b, before, s.DB().Stats().Cache.Misses, "games that were not cached")
	})
	reportRate(b, b.N, things)
}
