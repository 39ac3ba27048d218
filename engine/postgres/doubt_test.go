package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// administrator returns a superuser connection to the test server.
func administrator(t testing.TB) *pgx.Conn {
	t.Helper()
	c, err := pgx.Connect(context.Background(), server(t).url(""))
	require.NoError(t, err)
	t.Cleanup(func() { c.Close(context.Background()) })
	return c
}

// TestWriters_Killed terminates the engine's connections while 64 goroutines write. No write may
// fail.
func TestWriters_Killed(t *testing.T) {
	admin, shard := administrator(t), newShard()
	_, s := tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{})
	w := writers{store: s}
	w.run(t, func() {
		for range long.N(t, 10, 500) {
			<-w.many
			_, err := admin.Exec(t.Context(), `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
				WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() ORDER BY application_name LIKE 'savepoint%' AND random() < 0.8 DESC, random() LIMIT 1`)
			require.NoError(t, err)
		}
	})
	w.requireStored(t, shard)
}

// TestWriters_AnswersLost drops responses from the server while 64 goroutines write.
func TestWriters_AnswersLost(t *testing.T) {
	c, shard := server(t), newShard()
	p := newProxy(t, c.address())
	e, err := postgres.Open(t.Context(), p.url(), postgres.Options{Shard: shard})
	require.NoError(t, err)
	_, s := tallies(t, e, savepoint.Options{})
	w := writers{store: s}
	w.run(t, func() {
		p.odds.Store(30)
		for cuts := int64(long.N(t, 10, 200)); p.cuts.Load() < cuts; {
			<-w.many
		}
		p.odds.Store(0)
	})
	w.requireStored(t, shard)
}

// TestWriters_ServerCrashes crashes and restarts the server while 64 goroutines write.
func TestWriters_ServerCrashes(t *testing.T) {
	c, shard := server(t), newShard()
	_, s := tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{})
	w := writers{store: s}
	w.run(t, func() {
		for range long.N(t, 1, 10) {
			<-w.many
			require.NoError(t, c.stop("immediate"))
			require.NoError(t, c.start())
		}
		<-w.many
	})
	w.requireStored(t, shard)
}

// TestWriters_ServerAway stops the server for longer than Options.Timeout. Writers get an error,
// nothing is lost, and the same DB resumes when the server is back.
func TestWriters_ServerAway(t *testing.T) {
	c, shard := server(t), newShard()
	_, s := tallies(t, open(t, postgres.Options{Shard: shard, Timeout: 200 * time.Millisecond, Lease: leaseOfTests}), savepoint.Options{})
	refused := make(chan struct{}, 1)
	w := writers{store: s, failed: func(err error) bool {
		if errors.Is(err, savepoint.ErrUnavailable) {
			select {
			case refused <- struct{}{}:
			default:
			}
			return true
		}
		return errors.Is(err, savepoint.ErrInDoubt)
	}}
	w.run(t, func() {
		<-w.many
		require.NoError(t, c.stop("immediate"))
		for range 3 {
			<-refused
		}
		require.NoError(t, c.start())
		<-w.many
		<-w.many
	})
	w.requireStored(t, shard)
}

// TestWriter_RequestLate delivers a request to the server after its connection was lost, and after
// the engine has retried it and made a later write. The late request must have no effect.
func TestWriter_RequestLate(t *testing.T) {
	p := newProxy(t, server(t).address())
	e := p.open(t, postgres.Options{Shard: newShard()})
	defer e.Close()
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("0"))) // prepares the statements
	late := newOrphan(false)
	p.orphan.Store(late)
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("1")))
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("2")))
	close(late.deliver)
	<-late.answered
	value, err := e.Note(t.Context(), "n")
	require.NoError(t, err)
	require.Equal(t, "2", string(value))
}

// TestWriter_InDoubt makes the engine time out on a request that is still blocked in the server. A
// value that is read afterwards must not change when the request is unblocked.
func TestWriter_InDoubt(t *testing.T) {
	admin, p, shard := administrator(t), newProxy(t, server(t).address()), newShard()
	e := p.open(t, postgres.Options{Shard: shard, Shared: true, Timeout: time.Second})
	defer e.Close()
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("old")))
	hold, err := admin.Begin(t.Context())
	require.NoError(t, err)
	_, err = hold.Exec(t.Context(), fmt.Sprintf("SELECT 1 FROM %q.state FOR UPDATE", shard))
	require.NoError(t, err)
	request := newOrphan(true)
	p.away.Store(true)
	p.orphan.Store(request)
	require.ErrorIs(t, e.SetNote(t.Context(), "n", []byte("new")), engine.ErrInDoubt)
	p.away.Store(false)
	before, err := e.Note(t.Context(), "n")
	require.NoError(t, err)
	require.NoError(t, hold.Rollback(t.Context()))
	<-request.answered
	after, err := e.Note(t.Context(), "n")
	require.NoError(t, err)
	require.Equal(t, string(before), string(after))
}

// TestWriter_TakenOverInDoubt disconnects an owner in the middle of a write, after which another
// process takes over the shard and writes. The first owner must still find out whether its write
// was stored.
func TestWriter_TakenOverInDoubt(t *testing.T) {
	for _, stored := range []bool{true, false} {
		t.Run(fmt.Sprint("stored=", stored), func(t *testing.T) {
			p, shard := newProxy(t, server(t).address()), newShard()
			mine := p.open(t, postgres.Options{Shard: shard, Lease: leaseOfTests, Timeout: time.Minute})
			defer mine.Close()
			require.NoError(t, mine.SetNote(t.Context(), "n", []byte("old"))) // prepares the statements
			request := newOrphan(stored)
			p.away.Store(true)
			p.orphan.Store(request)
			result := make(chan error, 1)
			go func() { result <- mine.SetNote(t.Context(), "n", []byte("new")) }()
			if stored {
				<-request.answered
			}
			next := open(t, postgres.Options{Shard: shard, Lease: leaseOfTests})
			defer next.Close()
			value, err := next.Note(t.Context(), "n")
			require.NoError(t, err)
			require.Equal(t, map[bool]string{true: "new", false: "old"}[stored], string(value))
			for range 3 {
				require.NoError(t, next.SetNote(t.Context(), "other", []byte("x")))
			}
			p.away.Store(false)
			if err = <-result; stored {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, engine.ErrLost)
				close(request.deliver)
			}
			require.ErrorIs(t, mine.SetNote(t.Context(), "n", []byte("late")), engine.ErrLost)
		})
	}
}

// TestWriter_OldConnection checks that the database rejects a write from a connection that a newer
// one has replaced, even if the old session could not be terminated.
func TestWriter_OldConnection(t *testing.T) {
	for _, shared := range []bool{false, true} {
		e := open(t, postgres.Options{Shard: newShard(), Shared: shared})
		defer e.Close()
		writer := e.(interface {
			WriteOn(ctx context.Context, c *pgx.Conn, ago int64) error
		})
		require.NoError(t, writer.WriteOn(t.Context(), administrator(t), 0))
		require.ErrorContains(t, writer.WriteOn(t.Context(), administrator(t), 1), "a newer connection has replaced this one")
	}
}
