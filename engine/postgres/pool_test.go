package postgres_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// rawKind is the kind of the machines that tests write directly. No registered kind gets its
// number.
const rawKind = 99

// appendTo returns a write of one event with the given time.
func appendTo(machine string, expect uint64, at int64) engine.Write {
	return engine.Write{Machine: machine, Kind: rawKind, Expect: expect, Seq: expect + 1, Token: [16]byte{1},
		Events: []engine.Event{{Bytes: []byte("x"), Terms: engine.Terms{Time: at}}}}
}

// commit stores each write as a step of one group.
func commit(ctx context.Context, e engine.Engine, writes ...engine.Write) error {
	steps, out := make([]engine.Step, len(writes)), make([]engine.Result, len(writes))
	for i := range writes {
		steps[i].Writes = writes[i : i+1]
	}
	err := e.Commit(ctx, steps, out)
	for i := 0; err == nil && i < len(out); i++ {
		err = out[i].Err
	}
	return err
}

// A fleet uses a server with the default settings, under a role that is not a superuser. Each URL
// stands for a process, because only engines with the same URL share connections.
type fleet struct {
	*cluster
	admin *pgx.Conn
}

const fleetShards = 64

func (f *fleet) urlOf(process int) string {
	return f.urlAs("game", "postgres", fmt.Sprint("&connect_timeout=60&application_name=process", process))
}

// openAll opens the shards concurrently, divided among some processes.
func (f *fleet) openAll(t *testing.T, firstProcess, processes int, o postgres.Options) []engine.Engine {
	all := make([]engine.Engine, fleetShards)
	var opening sync.WaitGroup
	for i := range all {
		opening.Go(func() {
			o := o
			o.Shard, o.Lease, o.Timeout = fmt.Sprint("shard-", i), time.Minute, time.Minute
			e, err := postgres.Open(t.Context(), f.urlOf(firstProcess+i%processes), o)
			if assert.NoError(t, err) {
				all[i] = e
				t.Cleanup(func() { e.Close() })
			}
		})
	}
	opening.Wait()
	require.False(t, t.Failed())
	return all
}

// await waits until the number of the role's connections is within a range.
func (f *fleet) await(t *testing.T, least, most int) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		var n int
		require.NoError(c, f.admin.QueryRow(t.Context(), "SELECT count(*) FROM pg_stat_activity WHERE usename = 'game'").Scan(&n))
		require.GreaterOrEqual(c, n, least)
		require.LessOrEqual(c, n, most)
	}, time.Minute, 10*time.Millisecond)
}

// underLoad calls check while several goroutines per shard read continuously, after each shard
// has been written to and read.
func underLoad(t *testing.T, all []engine.Engine, check func()) {
	var stop atomic.Bool
	var started, running sync.WaitGroup
	defer running.Wait()
	defer stop.Store(true)
	for _, e := range all {
		for n := range 3 {
			started.Add(1)
			running.Go(func() {
				if n == 0 {
					assert.NoError(t, commit(t.Context(), e, appendTo(t.Name(), 0, 1)))
				}
				for first := true; first || !stop.Load(); first = false {
					_, err := e.Load(t.Context(), t.Name(), engine.LoadRange{}, nil)
					assert.NoError(t, err)
					if first {
						started.Done()
					}
				}
			})
		}
	}
	started.Wait()
	check()
}

// fill opens connections until the server rejects one or n are open, and returns them.
func (f *fleet) fill(t *testing.T, n int) (own []*pgx.Conn) {
	for range n {
		c, err := pgx.Connect(t.Context(), f.urlOf(-1))
		if err != nil {
			require.ErrorContains(t, err, "53300")
			break
		}
		t.Cleanup(func() { c.Close(context.Background()) })
		own = append(own, c)
	}
	return own
}

func TestConnections(t *testing.T) {
	server(t) // or skip
	c, err := place(inMemory())
	require.NoError(t, err)
	t.Cleanup(c.remove)
	c.options = ""
	require.NoError(t, c.create())
	admin, err := pgx.Connect(t.Context(), c.url(""))
	require.NoError(t, err)
	defer admin.Close(context.Background())
	var most string
	require.NoError(t, admin.QueryRow(t.Context(), "SHOW max_connections").Scan(&most))
	require.Equal(t, "100", most)
	_, err = admin.Exec(t.Context(), "CREATE ROLE game LOGIN; GRANT CREATE ON DATABASE postgres TO game")
	require.NoError(t, err)
	f := &fleet{c, admin}
	run := func(name string, test func(t *testing.T)) {
		t.Run(name, test)
		f.await(t, 0, 0)
	}

	run("one server", func(t *testing.T) {
		all := f.openAll(t, 0, 1, postgres.Options{})
		f.await(t, fleetShards+1, fleetShards+1)
		underLoad(t, all, func() {
			f.await(t, fleetShards+8, 80)
			require.Len(t, f.fill(t, 12), 12)
		})
	})
	run("16 servers", func(t *testing.T) {
		underLoad(t, f.openAll(t, 0, 16, postgres.Options{}), func() {
			f.await(t, fleetShards+16, fleetShards+16)
			require.Len(t, f.fill(t, 8), 8)
		})
	})
	run("a follower of all shards", func(t *testing.T) {
		owners, followers := f.openAll(t, 0, 1, postgres.Options{}), f.openAll(t, 1, 1, postgres.Options{ReadOnly: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i, e := range followers {
			heard := make(chan string, 100)
			go e.(engine.Listener).Listen(ctx, func(machine string) { heard <- machine })
			require.Empty(t, <-heard)
			machine := fmt.Sprint("followed-", i)
			require.NoError(t, commit(ctx, owners[i], appendTo(machine, 0, 1)))
			require.Eventually(t, func() bool { return len(heard) > 0 && <-heard == machine }, time.Minute, time.Millisecond)
		}
		f.await(t, fleetShards+3, 80)
	})
	run("a hung owner", func(t *testing.T) { f.takeOver(t, f.urlAs("game", "postgres", ""), 3) })
	run("a hung owner behind pgbouncer", func(t *testing.T) { f.takeOver(t, f.bouncer(t, "game", "session", fleetShards+18), 2) })
	run("a full server", func(t *testing.T) {
		e, err := postgres.Open(t.Context(), f.urlOf(0), postgres.Options{})
		require.NoError(t, err)
		defer e.Close()
		f.await(t, 2, 2)
		own := f.fill(t, 100)
		underLoad(t, []engine.Engine{e}, func() {})

		_, err = postgres.Open(t.Context(), f.urlOf(0), postgres.Options{Shard: "next", Timeout: time.Millisecond})
		require.ErrorIs(t, err, engine.ErrUnavailable)
		require.ErrorContains(t, err, "raise max_connections")
		time.AfterFunc(50*time.Millisecond, func() { own[0].Close(context.Background()) })
		next, err := postgres.Open(t.Context(), f.urlOf(0), postgres.Options{Shard: "next"})
		require.NoError(t, err, "Open waits for a connection")
		require.NoError(t, next.Close())
	})
	run("a slow read on a crowded server", func(t *testing.T) {
		f.fill(t, 80)
		var both [2]engine.Engine
		for i := range both {
			both[i], err = postgres.Open(t.Context(), f.urlOf(0), postgres.Options{Shard: fmt.Sprint("slow-", i)})
			require.NoError(t, err)
			defer both[i].Close()
		}
		require.NoError(t, commit(t.Context(), both[0], appendTo("m", 0, 1)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = both[0].Load(ctx, "m", engine.LoadRange{Events: true, To: engine.All}, func(engine.Item) error {
			_, err := both[1].Counts(ctx) // while the first read occupies the only connection
			return err
		})
		require.NoError(t, err)
	})
}

// Closing an engine must not disturb another one that shares its pool and its listener.
func TestPool_OutlivesEngine(t *testing.T) {
	shard := newShard()
	writer := open(t, postgres.Options{Shard: shard})
	defer writer.Close()
	var followers [2]engine.Engine
	var heard [2]chan string
	ended := make(chan error, 2)
	for i := range followers {
		followers[i], heard[i] = open(t, postgres.Options{Shard: shard, ReadOnly: true}), make(chan string, 100)
		defer followers[i].Close()
		go func() {
			ended <- followers[i].(engine.Listener).Listen(t.Context(), func(machine string) { heard[i] <- machine })
		}()
		require.Empty(t, <-heard[i])
	}
	require.NoError(t, followers[0].Close())
	require.ErrorIs(t, <-ended, engine.ErrClosed)
	written := 0
	hears := func() bool {
		assert.NoError(t, commit(t.Context(), writer, appendTo("m", uint64(written), 1)))
		written++
		return len(heard[1]) > 0 && <-heard[1] == "m"
	}
	require.Eventually(t, hears, time.Minute, time.Millisecond)
	endAll(t, administrator(t))
	require.Eventually(t, func() bool { return len(heard[1]) > 0 && <-heard[1] == "" }, time.Minute, time.Millisecond)
	require.Eventually(t, hears, time.Minute, time.Millisecond, "after the listener has reconnected")
}
