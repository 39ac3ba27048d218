package postgres_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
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

// A former owner has given up its connection, and does not need another to refuse a write.
func TestTakeover_FormerOwnerCannotConnect(t *testing.T) {
	shard, p := newShard(), newProxy(t, server(t).address())
	former := p.open(t, postgres.Options{Shard: shard, Lease: time.Hour})
	defer former.Close()
	execute(t, shard, "UPDATE @.state SET owner = gen_random_uuid()")
	p.away.Store(true)
	for range 2 {
		require.ErrorIs(t, commit(t.Context(), former, appendTo("m", 0, 1)), engine.ErrLost)
	}
}

// An owner that waits for the standby cannot renew its lease, but does not hang. Ending its session
// would show followers a write that the standby lacks.
func TestTakeover_OwnerAwaitsStandby(t *testing.T) {
	t.Parallel()
	server(t) // or skip
	ctx := t.Context()
	c, err := newCluster(inMemory())
	require.NoError(t, err)
	t.Cleanup(c.remove)
	admin, err := pgx.Connect(ctx, c.url("&synchronous_commit=local"))
	require.NoError(t, err)
	defer admin.Close(ctx)
	run := func(statements ...string) {
		for _, sql := range statements {
			_, err := admin.Exec(ctx, sql)
			require.NoError(t, err)
		}
	}
	waiting := func(n int) (pids []int) {
		require.Eventually(t, func() bool {
			err := admin.QueryRow(ctx, "SELECT ARRAY(SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep')").Scan(&pids)
			return err == nil && len(pids) == n
		}, time.Minute, 10*time.Millisecond)
		return pids
	}
	o := postgres.Options{Lease: time.Hour}
	owner, err := postgres.Open(ctx, c.url(""), o)
	require.NoError(t, err)
	defer owner.Close()
	run("UPDATE savepoint.state SET lease = 200000", "ALTER SYSTEM SET synchronous_standby_names = 'absent'", "SELECT pg_reload_conf()")
	defer run("ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")

	during, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		for during.Err() == nil { // The setting takes effect a little later.
			_ = owner.SetNote(during, "n", []byte("x"))
		}
	})
	session := waiting(1)[0]
	running.Go(func() {
		_, err := postgres.Open(during, c.url(""), o)
		assert.Error(t, err)
	})
	require.Contains(t, waiting(2), session)
}

// PostgreSQL shows less of a session to other roles, and without track_activities.
func TestTakeover_EndsOnlyIdleSessions(t *testing.T) {
	t.Parallel()
	server(t) // or skip
	c, err := newCluster(inMemory())
	require.NoError(t, err)
	t.Cleanup(c.remove)
	connect := func(t *testing.T, role string) *pgx.Conn {
		conn, err := pgx.Connect(t.Context(), c.urlAs(role, "postgres", ""))
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close(context.Background()) })
		return conn
	}
	admin := connect(t, "savepoint")
	run := func(t *testing.T, conn *pgx.Conn, sql string) {
		_, err := conn.Exec(t.Context(), sql)
		require.NoError(t, err)
	}
	run(t, admin, `CREATE ROLE game LOGIN; CREATE ROLE untracked LOGIN; ALTER ROLE untracked SET track_activities = off;
		CREATE ROLE signals LOGIN IN ROLE pg_signal_backend; CREATE ROLE sees LOGIN IN ROLE pg_signal_backend, pg_read_all_stats;
		GRANT CREATE ON DATABASE postgres TO PUBLIC`)
	for spare, role := range map[string]string{"game": "game", "untracked": "untracked", "signals": "game", "sees": "game"} {
		t.Run(spare, func(t *testing.T) {
			ctx, o := t.Context(), postgres.Options{Shard: spare, Lease: time.Hour, Wait: time.Minute}
			owner, err := postgres.Open(ctx, c.urlAs(role, "postgres", ""), o)
			require.NoError(t, err)
			defer owner.Close()
			run(t, admin, fmt.Sprintf(`GRANT ALL ON SCHEMA %[1]s TO %[1]s; GRANT ALL ON ALL TABLES IN SCHEMA %[1]s TO %[1]s;
				UPDATE %[1]s.state SET lease = 200000`, spare))

			// Each of these sessions passes for the owner's. The one that waits holds no lock of the shard.
			var name string
			require.NoError(t, admin.QueryRow(ctx, "SELECT 'savepoint ' || replace(owner::text, '-', '') FROM "+spare+".state").Scan(&name))
			idle, waiting := connect(t, role), connect(t, role)
			for _, conn := range []*pgx.Conn{idle, waiting} {
				run(t, conn, "SET application_name = '"+name+"'")
			}
			await := func(sql string, conn *pgx.Conn) {
				require.Eventually(t, func() (is bool) {
					return admin.QueryRow(ctx, sql, conn.PgConn().PID()).Scan(&is) == nil && is
				}, time.Minute, 5*time.Millisecond, sql)
			}
			run(t, admin, "SELECT pg_advisory_lock(1)")
			result := waiting.PgConn().Exec(ctx, "SELECT pg_advisory_xact_lock(1)")
			await("SELECT count(*) > 0 FROM pg_locks WHERE pid = $1 AND NOT granted", waiting)

			successor, err := postgres.Open(ctx, c.urlAs(spare, "postgres", ""), o)
			require.NoError(t, err)
			defer successor.Close()
			await("SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = $1", idle)
			run(t, admin, "SELECT pg_advisory_unlock(1)")
			require.NoError(t, result.Close(), "the session that waited")
		})
	}
}
