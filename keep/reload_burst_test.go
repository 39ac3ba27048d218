//go:build slow

package keep_test

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
)

// Of two calls of Go that are in flight together, the first is stored and the second fails.
func TestRepaired_AfterAFailedBurst(t *testing.T) {
	type room struct {
		Owner   *wallet
		Players []*entrant
		Round   int
	}
	start := func(t *testing.T) *roomHost[room] {
		var commits atomic.Int64 // that will succeed
		commits.Store(100)
		eng := faulty.New(faulty.Fault{Commit: func(c faulty.Commit) error {
			if time.Sleep(100 * time.Millisecond); commits.Add(-1) < 0 {
				return engine.ErrNothingStored
			}
			return c.Run()
		}})
		h := &roomHost[room]{T: t, log: newWarnings(), reloads: make(chan func(*room) error, 1),
			room: &room{Owner: &wallet{"own", 10}, Players: []*entrant{{"ann", 1}}}}
		h.store = register(t, open(t, "rooms", &savepoint.Options{Engine: eng, Logger: slog.New(h.log)}), keep.Kind[room]{Name: "room", Repaired: keepLatest(h.reloads)})
		h.save()
		commits.Store(1)
		var ack *savepoint.Ack
		for range 2 {
			h.room.Round++
			ack = h.store.Go(t.Context(), "r", h.room)
			time.Sleep(30 * time.Millisecond)
		}
		require.Error(t, ack.Err())
		commits.Store(100)
		require.Equal(t, 1, load(t, h.store, "r").Round)
		h.room.Owner.Coins = 510
		return h
	}
	t.Run("undo", func(t *testing.T) { assert.Contains(t, start(t).undo(), "Owner") })
	t.Run("Redact", func(t *testing.T) {
		assert.Contains(t, start(t).redact(func(r *room) { r.Players[0].Name = "erased" }), "Owner")
	})
}
