package postgres_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// TestRoundTrips counts the round trips of calls.
func TestRoundTrips(t *testing.T) {
	p, shard := newProxy(t, server(t).address()), newShard()
	start := func() (*savepoint.DB, *savepoint.Store[tally]) {
		return tallies(t, p.open(t, postgres.Options{Shard: shard, Lease: time.Hour}), savepoint.Options{}) // no renewal during the test
	}
	db, s := start()
	write := func(id string) {
		_, err := s.Append(t.Context(), id, added{"x"})
		require.NoError(t, err)
	}
	load := func(id string) {
		_, err := s.Load(t.Context(), id)
		require.NoError(t, err)
	}
	list := func(string) {
		n := 0
		for _, err := range s.List(t.Context(), savepoint.ListOptions{Since: time.Unix(1, 0)}) {
			require.NoError(t, err)
			n++
		}
		require.Equal(t, 3, n)
	}
	for _, id := range []string{"a", "b", "c"} {
		write(id)
	}
	require.NoError(t, db.Close())
	_, s = start()
	write("a")                          // prepares the statements
	list("")                            // reads all heads
	time.Sleep(1100 * time.Millisecond) // by default, a pool pings connections that were idle for a second
	for _, call := range []struct {
		name string
		do   func(id string)
		id   string
		want int64
	}{
		{"append to a machine that is not in memory", write, "b", 2},
		{"append to a machine in memory", write, "b", 1},
		{"load", load, "c", 1},
		{"load of a machine in memory", load, "c", 0},
		{"list of machines by time", list, "", 1},
	} {
		before := p.trips.Load()
		call.do(call.id)
		require.Equal(t, call.want, p.trips.Load()-before, call.name)
	}
}
