package postgres_test

import (
	"context"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/internal/test/compat/shardtest"
)

// TestLease_TakenOver suspends an owner until another process has taken over its shard. The first
// owner's late write is rejected, and it no longer serves its cached machines.
func TestLease_TakenOver(t *testing.T) {
	shard, admin := newShard(), administrator(t)
	mine := open(t, postgres.Options{Shard: shard, Lease: leaseOfTests, Addr: "10.0.0.1:7350"}).(*postgres.Owned)
	_, s := tallies(t, mine, savepoint.Options{})
	_, err := s.Append(t.Context(), "m", added{"1"})
	require.NoError(t, err)
	addr, until, err := postgres.OwnerOf(t.Context(), admin, shard)
	require.NoError(t, err)
	require.Equal(t, "10.0.0.1:7350", addr)
	require.True(t, time.Until(until) <= leaseOfTests, "%v", until)

	_, err = postgres.Open(t.Context(), server(t).url(""), postgres.Options{Shard: shard, Wait: -1})
	require.ErrorIs(t, err, engine.ErrLocked)
	require.ErrorContains(t, err, `"10.0.0.1:7350"`)
	_, err = postgres.Open(t.Context(), server(t).url(""), postgres.Options{Shard: shard, Shared: true, Wait: -1})
	require.ErrorIs(t, err, engine.ErrLocked)

	resume := mine.Hang()
	late := s.Go(t.Context(), "m", added{"late"})
	next := open(t, postgres.Options{Shard: shard, Lease: leaseOfTests, Addr: "10.0.0.2:7350"})
	require.False(t, next.OpenReport().Clean)
	require.ErrorIs(t, mine.Held(), engine.ErrUnavailable, "what is in memory may be old")
	_, other := tallies(t, next, savepoint.Options{})
	_, err = other.Append(t.Context(), "m", added{"2"})
	require.NoError(t, err)
	resume()
	require.ErrorIs(t, late.Err(), engine.ErrLost)
	require.ErrorIs(t, mine.SetNote(t.Context(), "late", []byte("x")), engine.ErrLost)
	_, err = s.Load(t.Context(), "m")
	require.ErrorIs(t, err, savepoint.ErrStopped)
	st, err := other.Load(t.Context(), "m")
	require.NoError(t, err)
	require.Equal(t, tally{2, "2"}, st.Value)
	addr, _, err = postgres.OwnerOf(t.Context(), admin, shard)
	require.NoError(t, err)
	require.Equal(t, "10.0.0.2:7350", addr)
}

// TestLease_HangsInTransaction suspends an owner in the middle of a write, while it holds the lock
// on the lease row.
func TestLease_HangsInTransaction(t *testing.T) {
	shard, hung := newShard(), administrator(t)
	e := open(t, postgres.Options{Shard: shard, Lease: leaseOfTests}).(*postgres.Owned)
	defer e.Close()
	defer e.Hang()()
	_, err := hung.Exec(t.Context(), fmt.Sprintf(`SELECT set_config('application_name', 'savepoint ' || replace(owner::text, '-', ''), false) FROM %q.state`, shard))
	require.NoError(t, err)
	for _, sql := range []string{"BEGIN", fmt.Sprintf("UPDATE %q.state SET pos = pos + 1", shard)} {
		_, err = hung.Exec(t.Context(), sql)
		require.NoError(t, err)
	}
	next := open(t, postgres.Options{Shard: shard, Lease: leaseOfTests, Wait: 10 * leaseOfTests})
	require.NoError(t, next.Close())
	_, err = hung.Exec(t.Context(), "COMMIT")
	require.Error(t, err, "the server has ended the connection")
}

// TestLease_Closed checks that another process can take the shard immediately after Close, however
// long the lease is.
func TestLease_Closed(t *testing.T) {
	shard, admin := newShard(), administrator(t)
	for range 3 {
		e := open(t, postgres.Options{Shard: shard, Lease: time.Hour, Wait: -1})
		require.True(t, e.OpenReport().Clean)
		require.NoError(t, e.Close())
	}
	addr, until, err := postgres.OwnerOf(t.Context(), admin, shard)
	require.NoError(t, err)
	require.Zero(t, addr)
	require.Zero(t, until)
	_, _, err = postgres.OwnerOf(t.Context(), admin, "nowhere")
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// TestLease_RunsOut checks that an owner whose lease has expired resumes if no other process has
// taken the shard.
func TestLease_RunsOut(t *testing.T) {
	e := open(t, postgres.Options{Shard: newShard(), Lease: leaseOfTests}).(*postgres.Owned)
	defer e.Close()
	resume := e.Hang()
	require.Eventually(t, func() bool { return e.Held() != nil }, time.Minute, time.Millisecond)
	require.ErrorIs(t, e.Held(), engine.ErrUnavailable)
	resume()
	require.Eventually(t, func() bool { return e.Held() == nil }, time.Minute, time.Millisecond)
}

// TestLease_ClockJumps simulates jumps of the database's clock by shifting the lease's expiry time.
// A live owner keeps the shard, and a dead one keeps it for no longer than its lease.
func TestLease_ClockJumps(t *testing.T) {
	const lease = 2 * time.Second
	shard, admin := newShard(), administrator(t)
	e := open(t, postgres.Options{Shard: shard, Lease: lease}).(*postgres.Owned)
	defer e.Close()
	jump := func(by string) {
		_, err := admin.Exec(t.Context(), fmt.Sprintf(`UPDATE %q.state SET until = until + interval '%s'`, shard, by))
		require.NoError(t, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*lease)
	defer cancel()
	opened := make(chan error, 1)
	go func() {
		_, err := postgres.Open(ctx, server(t).url(""), postgres.Options{Shard: shard, Wait: lease})
		opened <- err
	}()
	for n := 0; ; n++ {
		select {
		case err := <-opened:
			require.ErrorIs(t, err, engine.ErrLocked, "the owner is alive")
		case <-time.After(10 * time.Millisecond):
			jump("-1 hour") // to the database, an hour seems to have passed
			continue
		}
		break
	}
	require.NoError(t, e.Held())
	defer e.Hang()()
	jump("1 hour")
	next := open(t, postgres.Options{Shard: shard, Lease: lease, Wait: 10 * lease})
	require.NoError(t, next.Close())
}

func TestLease_ForgottenShared(t *testing.T) {
	ctx, shard := t.Context(), newShard()
	var both [2]*savepoint.Store[tally]
	for i := range both {
		_, both[i] = tallies(t, open(t, postgres.Options{Shard: shard, Shared: true}), savepoint.Options{})
	}
	for n := range 3 {
		_, err := both[0].Append(ctx, "m", added{"x"})
		require.NoError(t, err)
		st, err := both[1].Load(ctx, "m")
		require.NoError(t, err)
		require.Equal(t, n+1, st.Value.N, "the database takes Shared from its engine")
	}
	script := postgres.Options{Shard: shard, Wait: -1}
	_, err := postgres.Open(ctx, server(t).url(""), script)
	require.ErrorIs(t, err, engine.ErrLocked)
	require.ErrorContains(t, err, "Options.Shared")

	// A process takes the shard, as if both were disconnected, and later dies.
	execute(t, shard, "UPDATE @.state SET owner = gen_random_uuid(), lease = 3600000000, until = now() + interval '1 hour'")
	_, err = both[0].Append(ctx, "m", added{"x"})
	require.ErrorIs(t, err, engine.ErrLocked)
	execute(t, shard, "UPDATE @.state SET lease = 100000, until = now(), renewals = renewals + 1")
	for _, s := range both {
		_, err = s.Append(ctx, "m", added{"x"})
		require.NoError(t, err)
		require.NoError(t, s.DB().Close())
	}

	execute(t, shard, "INSERT INTO @.nodes (node) VALUES (gen_random_uuid())") // a server that was killed
	require.NoError(t, open(t, script).Close())
}

// A former owner that reconnects is not mistaken for a writer with Options.Shared.
func TestLease_FormerOwnerReconnects(t *testing.T) {
	t.Parallel()
	p, o := newProxy(t, server(t).address()), postgres.Options{Shard: newShard(), Lease: leaseOfTests, Wait: time.Minute}
	former := p.open(t, o).(*postgres.Owned)
	defer former.Close()
	resume := former.Hang()
	require.NoError(t, open(t, o).Close())
	p.lose.Store(question)
	resume()
	require.ErrorIs(t, former.SetNote(t.Context(), "n", []byte("x")), engine.ErrLost)
	o.Wait = -1
	require.NoError(t, open(t, o).Close())
}

func TestLease_Downtime(t *testing.T) {
	o := postgres.Options{Shard: newShard(), Lease: leaseOfTests, Wait: time.Minute}
	shardtest.Downtime(t, func() engine.Engine { return open(t, o) }, func(e engine.Engine) func() { return e.(*postgres.Owned).Hang() })
}
