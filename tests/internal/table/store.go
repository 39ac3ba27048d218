package table

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Register registers Kind.
func Register(t testing.TB, db *savepoint.DB) *savepoint.Store[State] {
	t.Helper()
	s, err := savepoint.Register(db, Kind())
	require.NoError(t, err)
	return s
}

// Begin deals, plays n cards and returns the last head.
func Begin(t testing.TB, s *savepoint.Store[State], id string, n int) savepoint.Head {
	t.Helper()
	ctx := context.Background()
	h, err := s.Append(ctx, id, Deal())
	require.NoError(t, err)
	for _, p := range Plays[:n] {
		h, err = s.Append(ctx, id, p, savepoint.By("seat"))
		require.NoError(t, err)
	}
	return h
}

// Note appends n notes with the texts "0", "1" and so on.
func Note(t testing.TB, s *savepoint.Store[State], id string, n int) {
	t.Helper()
	for i := range n {
		_, err := s.Append(t.Context(), id, &Noted{Text: fmt.Sprint(i)})
		require.NoError(t, err)
	}
}

// OnEachKind runs a test on each engine with a kind and options of its own.
func OnEachKind(t *testing.T, o savepoint.Options, k savepoint.Kind[State], fn func(t *testing.T, s *savepoint.Store[State])) {
	for name, path := range dbtest.Engines {
		t.Run(name, func(t *testing.T) {
			fn(t, dbtest.OpenKind(t, path(t), o, k))
		})
	}
}

// Infos lists snapshots, none of which may be corrupt.
func Infos(t *testing.T, s *savepoint.Store[State], id string, r savepoint.SnapshotRange) (out []savepoint.SnapshotInfo) {
	t.Helper()
	for info, err := range s.Snapshots(t.Context(), id, r) {
		require.NoError(t, err)
		require.NoError(t, info.Err)
		out = append(out, info)
	}
	return out
}

// Seqs returns the seqs of snapshots.
func Seqs(list []savepoint.SnapshotInfo) (out []uint64) {
	for _, i := range list {
		out = append(out, i.Seq)
	}
	return out
}

// CacheLevel views a machine and returns the cache level that served it.
func CacheLevel(t *testing.T, s *savepoint.Store[State], id string) string {
	t.Helper()
	before := dbtest.CacheStats(s.DB())
	require.NoError(t, s.View(t.Context(), id, func(*savepoint.State[State]) error { return nil }))
	after := dbtest.CacheStats(s.DB())
	switch {
	case after.Hits > before.Hits:
		return "live"
	case after.SecondHits > before.SecondHits:
		return "encoded"
	case after.Misses > before.Misses:
		return "engine"
	}
	return "nothing"
}
