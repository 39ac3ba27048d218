package postgres_test

import (
	"context"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

func TestTimeout_HungServer(t *testing.T) {
	t.Parallel()
	p := newProxy(t, server(t).address())
	e := p.open(t, postgres.Options{Shard: newShard(), Shared: true, Timeout: 2 * time.Second})
	defer e.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second) // less than the limit of a transaction
	defer cancel()
	read := func() error { _, err := e.Note(ctx, "n"); return err }
	search := func() error { return e.Query(ctx, engine.Query{}, nil) }
	write := func() error { return e.SetNote(ctx, "n", []byte("x")) }
	p.hung.Store(true)
	var calls sync.WaitGroup
	for _, call := range []func() error{read, read, search, write} {
		calls.Go(func() {
			err := call()
			assert.ErrorIs(t, err, engine.ErrUnavailable)
			assert.NotErrorIs(t, err, context.DeadlineExceeded)
			assert.NotErrorIs(t, err, context.Canceled)
		})
	}
	calls.Wait()
	p.hung.Store(false)
	ctx = t.Context()
	require.Eventually(t, func() bool { return write() == nil && read() == nil }, time.Minute, time.Millisecond)
}

func TestTimeout_Streams(t *testing.T) {
	t.Parallel()
	p := newProxy(t, server(t).address())
	db, s := tallies(t, p.open(t, postgres.Options{Shard: newShard(), Timeout: 2 * time.Second}), savepoint.Options{})
	feed, stopFeed := iter.Pull2(db.Feed(t.Context(), 0))
	defer stopFeed()
	watch, stopWatch := iter.Pull2(s.Watch(t.Context(), "m", 0))
	defer stopWatch()
	for _, outage := range []time.Duration{0, 3 * time.Second} {
		h, err := s.Append(t.Context(), "m", added{"x"})
		require.NoError(t, err)
		p.hung.Store(true)
		var streams sync.WaitGroup
		streams.Go(func() { r, err, _ := feed(); assert.Equal(t, h.Seq, r.Seq, "feed: %v", err) })
		streams.Go(func() { r, err, _ := watch(); assert.Equal(t, h.Seq, r.Seq, "watch: %v", err) })
		time.Sleep(outage)
		p.hung.Store(false)
		streams.Wait()
	}
}

// Neither a slow callback nor the read that is queued behind it is mistaken for a hung server.
func TestTimeout_SlowCallback(t *testing.T) {
	t.Parallel()
	e := newProxy(t, server(t).address()).open(t, postgres.Options{Shard: newShard(), Timeout: 2 * time.Second})
	defer e.Close()
	require.NoError(t, commit(t.Context(), e, appendTo("m", 0, 1)))
	queued := make(chan error, 1)
	_, err := e.Load(t.Context(), "m", engine.LoadRange{Events: true, To: engine.All}, func(engine.Item) error {
		go func() { _, err := e.Counts(t.Context()); queued <- err }()
		time.Sleep(2500 * time.Millisecond)
		return nil
	})
	require.NoError(t, err)
	require.NoError(t, <-queued)
}

// A slow purge succeeds, and so do the writes that wait for it in this process and in another.
func TestTimeout_SlowWrite(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), postgres.Options{Shard: newShard(), Shared: true, Timeout: 2 * time.Second}
	e, other := open(t, o), open(t, o)
	defer other.Close()
	e.(*postgres.Shared).LimitAttempts(o.Timeout)
	_, s := tallies(t, e, savepoint.Options{})
	_, err := s.Append(ctx, "m", added{"x"})
	require.NoError(t, err)
	execute(t, o.Shard, `CREATE FUNCTION @.slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3); RETURN NULL; END';
		CREATE TRIGGER slow AFTER DELETE ON @.machines FOR EACH ROW EXECUTE FUNCTION @.slow()`)
	purged := make(chan struct{})
	var writes sync.WaitGroup
	for _, e := range []engine.Engine{e, other} {
		writes.Go(func() {
			for assert.NoError(t, e.SetNote(ctx, "n", []byte("x"))) {
				select {
				case <-purged:
					return
				case <-time.After(50 * time.Millisecond):
				}
			}
		})
	}
	assert.NoError(t, s.Purge(ctx, "m"))
	close(purged)
	writes.Wait()
}

func TestTimeout_SlowSearchOnFullServer(t *testing.T) {
	t.Parallel()
	ctx, shard := t.Context(), newShard()
	role := `"` + shard + `"`
	execute(t, shard, "CREATE ROLE "+role+" LOGIN; CREATE SCHEMA AUTHORIZATION "+role)
	e, err := postgres.Open(ctx, server(t).urlAs(shard, "postgres", ""), postgres.Options{Shard: shard, Timeout: 2 * time.Second})
	require.NoError(t, err)
	defer e.Close()
	_, err = e.Note(ctx, "n")
	require.NoError(t, err)
	execute(t, shard, "DROP TABLE @.snapshots; CREATE VIEW @.snapshots AS SELECT ''::bytea AS bytes FROM pg_sleep(2.8);"+
		"GRANT SELECT ON @.snapshots TO PUBLIC; ALTER ROLE "+role+" CONNECTION LIMIT 2")
	_, err = e.Buckets(ctx)
	require.NoError(t, err)
}

func TestTimeout_SlowSearch(t *testing.T) {
	t.Parallel()
	shard := newShard()
	e := open(t, postgres.Options{Shard: shard, Timeout: 2 * time.Second})
	defer e.Close()
	execute(t, shard, "DROP TABLE @.snapshots; CREATE VIEW @.snapshots AS SELECT ''::bytea AS bytes FROM pg_sleep(2.8)")
	_, err := e.Buckets(t.Context())
	require.NoError(t, err)
}
