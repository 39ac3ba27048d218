package postgres_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// measured opens a new shard in which only the engine touches pages.
func measured(t *testing.T) (e *postgres.Owned, shard string) {
	shard = newShard()
	e = open(t, postgres.Options{Shard: shard, Lease: time.Minute}).(*postgres.Owned)
	t.Cleanup(func() { e.Close() })
	execute(t, shard, "ALTER TABLE @.events SET (autovacuum_enabled = off); ALTER TABLE @.machines SET (autovacuum_enabled = off)")
	return e, shard
}

// pagesOf returns how many pages of a table and its indexes the server touches during fn.
func pagesOf(t *testing.T, e *postgres.Owned, table string, fn func()) int {
	t.Helper()
	const pages = "heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit FROM pg_statio_user_tables"
	before, err := e.Statistic(t.Context(), pages, table)
	require.NoError(t, err)
	fn()
	after, err := e.Statistic(t.Context(), pages, table)
	require.NoError(t, err)
	return after - before
}

// storeTimes stores an event for each time, so that times[i] has position i+1. Every seventh one
// has the actor "ann".
func storeTimes(t *testing.T, e engine.Engine, times []int64) {
	pos := 0
	for some := range slices.Chunk(times, 5000) {
		w := engine.Write{Machine: fmt.Sprint("m", pos), Kind: rawKind, Seq: uint64(len(some)), Token: [16]byte{1}}
		for _, at := range some {
			event := engine.Event{Bytes: make([]byte, 100), Terms: engine.Terms{Time: at}}
			if pos++; pos%7 == 0 {
				event.Terms.Actor = "ann"
			}
			w.Events = append(w.Events, event)
		}
		require.NoError(t, commit(t.Context(), e, w))
	}
}

// checkQuery compares the result of q with the times that storeTimes has stored.
func checkQuery(t *testing.T, e engine.Engine, times []int64, q engine.Query) {
	t.Helper()
	var want, got []uint64
	for i, at := range times {
		pos := uint64(i + 1)
		if at >= q.MinTime && at <= q.MaxTime && pos > q.After && (q.Before == 0 || pos < q.Before) && (q.Actor == "" || pos%7 == 0) {
			want = append(want, pos)
		}
	}
	if q.Newest {
		slices.Reverse(want)
	}
	if q.Limit > 0 {
		want = want[:min(q.Limit, len(want))]
	}
	require.NoError(t, e.Query(t.Context(), q, func(r engine.Record) error {
		got = append(got, r.Pos)
		return nil
	}))
	require.True(t, slices.Equal(want, got), "%+v: want %d events, got %d", q, len(want), len(got))
}

func TestQuery_ByTime(t *testing.T) {
	const n = 60_000
	r := rand.New(rand.NewPCG(long.Seed(t), 0))
	times := make([]int64, n)
	for i := range times {
		times[i] = int64(i + 1)
		if i%1000 == 500 { // as after an import, or with a wrong clock
			times[i] = int64(n - i)
		}
	}
	e, shard := measured(t)
	storeTimes(t, e, times)
	all := pagesOf(t, e, "events", func() {
		checkQuery(t, e, times, engine.Query{MinTime: math.MinInt64, MaxTime: math.MaxInt64, Actor: "ann"})
	})
	require.Greater(t, all, 1500)

	for _, state := range []string{"without statistics", "after VACUUM ANALYZE"} {
		for name, q := range map[string]engine.Query{
			"the future":              {MinTime: n + 1, MaxTime: math.MaxInt64},
			"the end":                 {MinTime: n - 10, MaxTime: math.MaxInt64},
			"the end and an outlier":  {MinTime: n - 600, MaxTime: math.MaxInt64},
			"the start":               {MinTime: math.MinInt64, MaxTime: 10},
			"the middle":              {MinTime: n / 3, MaxTime: n/3 + 2000},
			"an actor in the middle":  {MinTime: n / 3, MaxTime: n/3 + 300, Actor: "ann"},
			"nearly all":              {MinTime: 5, MaxTime: n - 5},
			"a later page of the end": {MinTime: n - 600, MaxTime: math.MaxInt64, After: n - 300},
		} {
			for _, q.Newest = range []bool{false, true} {
				q.Limit = 100
				// The server reports the pages that VACUUM has read with a delay, so they can be
				// added to one measurement.
				measure := func() int { return pagesOf(t, e, "events", func() { checkQuery(t, e, times, q) }) }
				pages := min(measure(), measure())
				require.Less(t, pages, all/8, "%s, %s, Newest %v", state, name, q.Newest)
			}
		}
		execute(t, shard, "VACUUM ANALYZE @.events")
	}

	for range long.N(t, 60, 2000) {
		q := engine.Query{MinTime: 1 + r.Int64N(n), Newest: r.IntN(2) == 0, Limit: []int{0, 1, 100, 3000}[r.IntN(4)]}
		q.MaxTime = q.MinTime + r.Int64N(1<<(6+r.IntN(11)))
		if r.IntN(3) == 0 {
			q.After = r.Uint64N(n)
		}
		if r.IntN(3) == 0 {
			q.Before = r.Uint64N(n + 1000)
		}
		if r.IntN(3) == 0 {
			q.Actor = "ann"
		}
		checkQuery(t, e, times, q)
	}
	for _, newest := range []bool{false, true} { // every boundary between two budgets
		checkQuery(t, e, times, engine.Query{MinTime: 1, MaxTime: n, Newest: newest})
	}
}

// Queries for recent records, through the API or the inspector, must not read the old ones.
func TestQuery_Recent(t *testing.T) {
	e, _ := measured(t)
	storeTimes(t, e, slices.Repeat([]int64{time.Now().Add(-24 * time.Hour).UnixMicro()}, 30_000))
	db, s := tallies(t, e, savepoint.Options{NoVerify: true})
	_, err := s.Append(t.Context(), "recent", added{"x"})
	require.NoError(t, err)
	require.Less(t, pagesOf(t, e, "events", func() {
		page, err := s.Query(t.Context(), savepoint.Query{Since: time.Now().Add(-time.Hour)})
		require.NoError(t, err)
		require.Len(t, page.Records, 1)
	}), 50)
	inspector := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
	for _, address := range []string{"/records?since=1h", "/machines?within=1h"} {
		require.Less(t, pagesOf(t, e, "events", func() {
			w := httptest.NewRecorder()
			inspector.ServeHTTP(w, httptest.NewRequest("GET", address, nil))
			require.Contains(t, w.Body.String(), "recent")
		}), 50, address)
	}
}
