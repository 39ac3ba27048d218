package postgres_test

import (
	"context"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/report"
)

// configure changes a server setting until the test ends or undo is called.
func configure(t *testing.T, admin *pgx.Conn, name, value string) (undo func()) {
	var before string
	require.NoError(t, admin.QueryRow(t.Context(), "SELECT current_setting($1)", name).Scan(&before))
	set := func(sql, want string) {
		for _, sql := range []string{sql, "SELECT pg_reload_conf()"} {
			_, err := admin.Exec(context.Background(), sql)
			require.NoError(t, err)
		}
		require.Eventually(t, func() bool {
			var is string
			return admin.QueryRow(context.Background(), "SELECT current_setting($1)", name).Scan(&is) == nil && is == want
		}, time.Minute, time.Millisecond)
	}
	set(fmt.Sprintf("ALTER SYSTEM SET %s = '%s'", name, value), value)
	undo = func() { set("ALTER SYSTEM RESET "+name, before) }
	t.Cleanup(undo)
	return undo
}

// endAll terminates all client connections except admin.
func endAll(t *testing.T, admin *pgx.Conn) {
	_, err := admin.Exec(t.Context(), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()")
	require.NoError(t, err)
}

// TestSession_Durable turns off the server's durability settings while a shard is open. The
// writer's session must still wait for the disk, and so must the sessions that replace it.
func TestSession_Durable(t *testing.T) {
	admin := administrator(t)
	e := open(t, postgres.Options{Shard: newShard(), Timeout: 100 * time.Millisecond}).(*postgres.Owned)
	defer e.Close()
	put := func() error { return e.SetNote(t.Context(), "n", []byte("x")) }
	configure(t, admin, "synchronous_commit", "off")
	for range 2 {
		require.NoError(t, put())
		value, err := e.Setting(t.Context(), "synchronous_commit")
		require.NoError(t, err)
		require.Equal(t, "on", value)
		endAll(t, admin)
	}
	undo := configure(t, admin, "fsync", "off")
	endAll(t, admin)
	err := put()
	require.ErrorIs(t, err, engine.ErrUnavailable)
	require.ErrorContains(t, err, "fsync = off")
	undo()
	require.NoError(t, put())
}

// TestSession_StandbyWaitCancelled cancels a write that is waiting for a standby, as an operator
// might. The write must not be acknowledged before a standby has received it.
func TestSession_StandbyWaitCancelled(t *testing.T) {
	admin := administrator(t)
	e := open(t, postgres.Options{Shard: newShard()})
	defer e.Close()
	undo := configure(t, admin, "synchronous_standby_names", "away")
	result := make(chan error, 1)
	put := func() { result <- e.SetNote(context.Background(), "n", []byte("x")) }
	go put()
	for cancelled := map[int]bool{}; len(cancelled) < 2; { // the write's backend, and the one that replaces it
		var pid int
		err := admin.QueryRow(t.Context(), "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name LIKE 'savepoint %'").Scan(&pid)
		if err == nil {
			cancelled[pid] = true
			_, err = admin.Exec(t.Context(), "SELECT pg_cancel_backend($1)", pid)
			require.NoError(t, err)
		}
		select {
		case err := <-result:
			require.NoError(t, err)
			require.Empty(t, cancelled, "it was acknowledged")
			go put() // the server does not wait for standbys yet
		case <-time.After(time.Millisecond):
		}
	}
	undo()
	require.NoError(t, <-result)
}

// TestSession_LostWrites rolls the server back to an earlier point in time, as the promotion of an
// asynchronous standby does. The owner must not continue with its cached state.
func TestSession_LostWrites(t *testing.T) {
	admin, shard := administrator(t), newShard()
	e := open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
	defer e.Close()
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("x")))
	_, err := admin.Exec(t.Context(), fmt.Sprintf("UPDATE %q.state SET writes = writes - 1", shard))
	require.NoError(t, err)
	endAll(t, admin)
	err = e.SetNote(t.Context(), "n", []byte("y"))
	require.ErrorIs(t, err, engine.ErrLost)
	require.ErrorContains(t, err, "open the shard again")
	require.ErrorIs(t, e.Held(), engine.ErrLost)
}

// TestSession_URL checks that connection settings that are meant for other applications do not
// break the engine.
func TestSession_URL(t *testing.T) {
	for _, settings := range []string{"&default_query_exec_mode=exec", "&default_query_exec_mode=simple_protocol", "&statement_cache_capacity=0", "&statement_timeout=20&lock_timeout=20"} {
		admin, shard := administrator(t), newShard()
		e, err := postgres.Open(t.Context(), server(t).url(settings), postgres.Options{Shard: shard})
		require.NoError(t, err, settings)
		limit, err := e.(*postgres.Owned).Setting(t.Context(), "statement_timeout")
		require.NoError(t, err)
		require.Equal(t, "0", limit)
		db, s := tallies(t, e, savepoint.Options{})
		for i := range 3 {
			hold, err := admin.Begin(t.Context())
			require.NoError(t, err)
			_, err = hold.Exec(t.Context(), fmt.Sprintf("SELECT 1 FROM %q.state FOR UPDATE", shard))
			require.NoError(t, err)
			write := s.Go(t.Context(), "m", added{fmt.Sprint(i)})
			time.Sleep(50 * time.Millisecond)
			require.NoError(t, hold.Rollback(t.Context()))
			require.NoError(t, write.Err(), settings)
		}
		require.NoError(t, db.Close())
	}
}

// TestHealth checks that Health immediately reports a server that does not respond.
func TestHealth(t *testing.T) {
	p := newProxy(t, server(t).address())
	db, _ := tallies(t, p.open(t, postgres.Options{Shard: newShard()}), savepoint.Options{})
	require.Eventually(t, func() bool { return db.Health().Status == report.Good }, time.Minute, time.Millisecond)
	p.odds.Store(1)
	health := db.Health()
	require.NotEmpty(t, health.Reasons)
	require.Equal(t, "unavailable", health.Reasons[0].What)
	require.Positive(t, health.Unavailable)
	p.odds.Store(0)
	require.Eventually(t, func() bool { return db.Health().Status == report.Good }, time.Minute, time.Millisecond)
}

// TestErrors makes the server fail the statements of each method with each SQLSTATE that matters to
// the caller.
func TestErrors(t *testing.T) {
	admin, shard := administrator(t), newShard()
	run := func(sql string) {
		_, err := admin.Exec(t.Context(), sql)
		require.NoError(t, err)
	}
	run(`CREATE ROLE refused LOGIN; GRANT CREATE ON DATABASE postgres TO refused; CREATE SCHEMA refusing; GRANT USAGE ON SCHEMA refusing TO refused`)
	run(`CREATE TABLE refusing.code (code text); INSERT INTO refusing.code VALUES (''); GRANT SELECT ON refusing.code TO refused`)
	run(`CREATE FUNCTION refusing.passes() RETURNS boolean LANGUAGE plpgsql VOLATILE AS $$ DECLARE c text; BEGIN
		SELECT code INTO c FROM refusing.code; IF c <> '' THEN RAISE 'refused' USING ERRCODE = c; END IF; RETURN true; END $$`)
	e, err := postgres.Open(t.Context(), server(t).urlAs("refused", "postgres", ""), postgres.Options{Shard: shard, Timeout: 50 * time.Millisecond})
	require.NoError(t, err)
	defer e.Close()
	writes := func(seq uint64) []engine.Step {
		return []engine.Step{{Writes: []engine.Write{{Machine: "m", Expect: seq - 1, Seq: seq, Token: [16]byte{1}, Kind: 1, Events: []engine.Event{{Bytes: []byte("x")}}}}}}
	}
	require.NoError(t, e.Commit(t.Context(), writes(1), make([]engine.Result, 1)))
	require.NoError(t, e.SetNote(t.Context(), "n", []byte("x")))
	for _, table := range []string{"state", "machines", "events", "snapshots", "notes", "counts", "eras"} {
		run(fmt.Sprintf(`ALTER TABLE %q.%s ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY refusing ON %[1]q.%[2]s USING (refusing.passes())`, shard, table))
	}
	gateway, err := pgx.Connect(t.Context(), server(t).urlAs("refused", "postgres", ""))
	require.NoError(t, err)
	defer gateway.Close(t.Context())
	record := func(engine.Record) error { return nil }
	methods := map[string]func() error{
		"Commit":   func() error { return e.Commit(t.Context(), writes(2), make([]engine.Result, 1)) },
		"SetNote":  func() error { return e.SetNote(t.Context(), "n", []byte("y")) },
		"SwapNote": func() error { _, err := e.SwapNote(t.Context(), "n", []byte("x"), []byte("y")); return err },
		"Note":     func() error { _, err := e.Note(t.Context(), "n"); return err },
		"Load": func() error {
			_, err := e.Load(t.Context(), "m", engine.LoadRange{}, func(engine.Item) error { return nil })
			return err
		},
		"Scan":    func() error { return e.Scan(t.Context(), "", "", 0, func(string, engine.Head) error { return nil }) },
		"Counts":  func() error { _, err := e.Counts(t.Context()); return err },
		"Size":    func() error { _, err := e.Size(t.Context()); return err },
		"Feed":    func() error { _, err := e.Feed(t.Context(), 0, 0, record); return err },
		"History": func() error { _, err := e.History(t.Context()); return err },
		"Query":   func() error { return e.Query(t.Context(), engine.Query{}, record) },
		"Buckets": func() error { _, err := e.Buckets(t.Context()); return err },
		"Notes":   func() error { _, err := e.Notes(t.Context()); return err },
		"Written": func() error { _, _, err := e.Written(t.Context(), "m"); return err },
		"OwnerOf": func() error { _, _, err := postgres.OwnerOf(t.Context(), gateway, shard); return err },
	}
	for code, want := range map[string]error{"53100": engine.ErrDiskFull, "42501": fs.ErrPermission, "08006": engine.ErrUnavailable, "57P03": engine.ErrUnavailable, "53300": engine.ErrUnavailable} {
		run(fmt.Sprintf("UPDATE refusing.code SET code = '%s'", code))
		for name, call := range methods {
			err := call()
			assert.ErrorIs(t, err, want, "%s %s", name, code)
			assert.ErrorContains(t, err, shard, "%s %s", name, code)
			if name == "Commit" {
				assert.ErrorIs(t, err, engine.ErrNothingStored)
			}
		}
	}
	run("UPDATE refusing.code SET code = ''")
	for name, call := range methods {
		assert.NoError(t, call(), name)
	}
}

// TestSession_Overrides starts with settings that would hide a canceled wait for a standby, and
// disconnect an idle writer.
func TestSession_Overrides(t *testing.T) {
	url := server(t).url("&client_min_messages=error&idle_session_timeout=60000")
	e, err := postgres.Open(t.Context(), url, postgres.Options{Shard: newShard()})
	require.NoError(t, err)
	defer e.Close()
	for name, want := range map[string]string{"client_min_messages": "warning", "idle_session_timeout": "0"} {
		got, err := e.(*postgres.Owned).Setting(t.Context(), name)
		require.NoError(t, err)
		assert.Equal(t, want, got, name)
	}
}
