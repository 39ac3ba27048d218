package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// TestTable_TakenBack checks that bots continue a game that is reverted while they play, and that
// the next move has the right actor.
func TestTable_TakenBack(t *testing.T) {
	c := &config{db: savepoint.Memory, games: 1, seed: 1, pace: time.Microsecond}
	db, store, err := open(c, false, t.Output())
	require.NoError(t, err)
	defer db.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	c.acked = func(id string, seq uint64) {
		if seq == 12 {
			_, err := store.Recover(ctx, id, savepoint.RecoverOptions{To: savepoint.AtSeq(4), Reason: "once more"})
			require.NoError(t, err)
		} else if seq > 13 {
			stop()
		}
	}
	require.NoError(t, (&table{c: c, store: store, number: 1}).play(ctx, &tally{}))
	var last string
	for r, err := range store.Events(t.Context(), gameID(1, 1), savepoint.EventRange{}) {
		require.NoError(t, err)
		last = r.Name + " by " + r.Actor
	}
	assert.Equal(t, "started by system", last)
}
