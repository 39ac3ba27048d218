package postgres_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestHeadReads has more readers than connections, so that they read for each other. Each must see
// the write that another server has just acknowledged.
func TestHeadReads(t *testing.T) {
	var servers [2]*savepoint.Store[tally]
	shard := newShard()
	for i := range servers {
		db, err := savepoint.Open(shard, &savepoint.Options{Engine: open(t, postgres.Options{Shard: shard, Shared: true})})
		require.NoError(t, err)
		defer db.Close()
		servers[i], err = savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true})
		require.NoError(t, err)
	}
	var players sync.WaitGroup
	for i := range 64 {
		players.Go(func() {
			for range 10 {
				written, err := servers[0].Append(t.Context(), fmt.Sprint(i), added{})
				assert.NoError(t, err)
				if read, err := servers[1].Load(t.Context(), fmt.Sprint(i)); assert.NoError(t, err) {
					assert.Equal(t, written.Seq, read.Seq)
				}
			}
		})
	}
	players.Wait()
}
