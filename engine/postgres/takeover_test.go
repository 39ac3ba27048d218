package postgres_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// compete lets some processes try to open every shard at once, and returns the winners.
func compete(t *testing.T, url string, firstProcess, processes int) []*postgres.Owned {
	ctx, cancel := context.WithCancel(t.Context())
	var opening sync.WaitGroup
	defer opening.Wait()
	defer cancel()
	results := make(chan *postgres.Owned, processes*fleetShards)
	for i := range cap(results) {
		opening.Go(func() {
			url := fmt.Sprint(url, "&connect_timeout=60&application_name=process", firstProcess+i%processes)
			e, err := postgres.Open(ctx, url, postgres.Options{Shard: fmt.Sprint("shard-", i/processes), Lease: time.Hour, Wait: 2 * time.Minute})
			if err == nil {
				t.Cleanup(func() { e.Close() })
			}
			assert.Equal(t, ctx.Err() == nil, err == nil, "only the losers fail, once they are canceled: %v", err)
			owner, _ := e.(*postgres.Owned)
			results <- owner
		})
	}
	winners := make([]*postgres.Owned, fleetShards)
	for i := range winners {
		winners[i] = <-results
		require.NotNil(t, winners[i])
	}
	return winners
}

// takeOver lets several successors compete for all shards of a silent owner, which then resumes.
func (f *fleet) takeOver(t *testing.T, url string, successors int) {
	former := compete(t, url, 0, 1)
	for i := range fleetShards { // The owner's next renewal is minutes away.
		_, err := f.admin.Exec(t.Context(), fmt.Sprintf(`UPDATE "shard-%d".state SET lease = 200000`, i))
		require.NoError(t, err)
	}
	for _, e := range compete(t, url, 1, successors) {
		require.NoError(t, e.SetNote(t.Context(), "n", []byte("x")))
	}
	for _, e := range former {
		require.ErrorIs(t, e.SetNote(t.Context(), "n", []byte("late")), engine.ErrLost)
	}
}

// Waiting for a live owner takes one connection for the whole process, and leaves no trace.
func TestTakeover_Canceled(t *testing.T) {
	o, admin := postgres.Options{Shard: newShard(), Lease: time.Hour}, administrator(t)
	owner := open(t, o)
	defer owner.Close()
	observe := func() (all string) {
		require.NoError(t, admin.QueryRow(t.Context(), fmt.Sprintf(`SELECT concat(s, ARRAY(SELECT n FROM %[1]q.nodes n), pid)
			FROM %[1]q.state s JOIN pg_stat_activity ON application_name = 'savepoint ' || replace(owner::text, '-', '')`, o.Shard)).Scan(&all))
		return all
	}
	before, p := observe(), newProxy(t, server(t).address())
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	for range 8 {
		waiting.Go(func() {
			_, err := postgres.Open(ctx, p.url()+"&connect_timeout=60", o)
			assert.ErrorIs(t, err, context.Canceled)
		})
	}
	assert.Eventually(t, func() bool { return p.trips.Load() > 200 }, time.Minute, time.Millisecond)
	assert.Equal(t, before, observe())
	cancel()
	waiting.Wait()
	require.Equal(t, before, observe())
}
