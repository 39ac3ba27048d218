package write_test

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// The first state of a fork has no record of its own, so its snapshot has to keep the postponement.
func TestGoingBack_ToTheStartOfAFork(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, kind func(uint16) savepoint.Kind[blitz]) {
		dbtest.Use(t, dbtest.Somewhere(t), kind(1), func(s *savepoint.Store[blitz]) {
			dbtest.AppendAll(t, s, "g", blitzMove{})
			time.Sleep(time.Hour)
			_, err := s.Fork(t.Context(), "g", savepoint.AtSeq(1), "fork")
			require.NoError(t, err)
			time.Sleep(time.Second)
			require.NoError(t, dbtest.Revert(t, s, "fork", savepoint.AtSeq(1)))
			losesAt(t, s, "fork", time.Now().Add(blitzTurn))
		})
	})
}

// A machine that was imported without records has no digest to identify its state.
func TestTimers_ImportedWithoutRecords(t *testing.T) {
	k, path := blitzKind(1), filepath.Join(t.TempDir(), "games.db")
	k.Strategy = savepoint.SnapshotOnly
	var log bytes.Buffer
	now := time.Unix(1_800_000_000, 0)
	o := savepoint.Options{
		Now:    func() time.Time { return now },
		Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})),
	}
	dbtest.UseWith(t, dbtest.FileAt(path), o, k, func(s *savepoint.Store[blitz]) {
		dbtest.AppendAll(t, s, "due", blitzMove{})
		now = now.Add(blitzTurn)
		dbtest.AppendAll(t, s, "waiting", blitzMove{})
	})
	dbtest.UseWith(t, dbtest.FileAt(dbtest.Reimport(t, path, k)), o, k, func(s *savepoint.Store[blitz]) {
		dbtest.Load(t, s, "waiting") // RunTimers checks the cached machines first.
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.RunTimers(ctx) }()
		assert.Eventually(t, func() bool { return s.DB().Stats().Timers[k.Name].Fired == 1 }, time.Minute, time.Millisecond)
		cancel()
		<-done
	})
	assert.Empty(t, log.String())
}

// A replay that starts at the record of a migration has to find the last activity before it.
func TestActivity_WithoutAReadableSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := func(major uint16) savepoint.Kind[blitz] {
			k := blitzKind(major)
			k.Name, k.Strategy = "ledger", savepoint.EventSourced // spoil expects this name.
			return k
		}
		path, moved := filepath.Join(t.TempDir(), "games.db"), time.Now()
		dbtest.Use(t, dbtest.FileAt(path), kind(1), func(s *savepoint.Store[blitz]) { dbtest.AppendAll(t, s, "g", blitzMove{}) })
		time.Sleep(time.Second)
		dbtest.Use(t, dbtest.FileAt(path), kind(2), func(s *savepoint.Store[blitz]) { dbtest.AppendAll(t, s, "g", blitzChat{}) })
		dbfile.CorruptValues(t, path, "snapshots", "g", 0, 1)
		dbtest.Use(t, dbtest.FileAt(path), kind(2), func(s *savepoint.Store[blitz]) {
			st, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
			require.NoError(t, err)
			assert.WithinDuration(t, moved, st.Updated, 0)
		})
	})
}
