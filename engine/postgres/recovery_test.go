package postgres_test

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// eras returns the number of eras in the engine's shard.
func eras(t *testing.T, e engine.Engine) int {
	t.Helper()
	h, err := e.History(t.Context())
	require.NoError(t, err)
	return len(h.Eras)
}

func TestRecovery_OneProcessCrashes(t *testing.T) {
	t.Parallel()
	server(t) // or skip
	ctx := t.Context()
	pg, err := newCluster(inMemory())
	require.NoError(t, err)
	t.Cleanup(pg.remove)
	connect := func(o postgres.Options) engine.Engine {
		e, err := postgres.Open(ctx, pg.url(""), o)
		require.NoError(t, err)
		t.Cleanup(func() { e.Close() })
		return e
	}
	a, b := connect(postgres.Options{Shared: true}), connect(postgres.Options{Shared: true})
	follower := connect(postgres.Options{ReadOnly: true})
	require.NoError(t, commit(ctx, a, appendTo("m", 0, 1)))
	before := eras(t, follower)
	require.NoError(t, commit(ctx, connect(postgres.Options{Shard: "lost", Shared: true}), appendTo("m", 0, 1)))
	misled := connect(postgres.Options{Shard: "lost", ReadOnly: true})
	require.Equal(t, 1, eras(t, misled))

	admin, err := pgx.Connect(ctx, pg.url(""))
	require.NoError(t, err)
	defer admin.Close(ctx)
	var pid int
	require.NoError(t, admin.QueryRow(ctx, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'").Scan(&pid))
	process, err := os.FindProcess(pid)
	require.NoError(t, err)
	require.NoError(t, process.Kill())
	require.Eventually(t, func() bool { return admin.Ping(ctx) != nil }, time.Minute, time.Millisecond)
	require.Equal(t, before, eras(t, follower))

	// The follower's session may have answered just before it ended, so wait for the recovery.
	require.Eventually(t, func() bool {
		conn, err := pgx.Connect(ctx, pg.url(""))
		return err == nil && conn.Close(ctx) == nil
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, before, eras(t, follower))

	// The writers are alive, although they have no sessions.
	_, err = postgres.Open(ctx, pg.url(""), postgres.Options{Wait: -1})
	require.ErrorIs(t, err, engine.ErrLocked)
	for i, e := range []engine.Engine{a, b, a, b} {
		require.NoError(t, commit(ctx, e, appendTo("m", uint64(i+1), 1)))
		require.Equal(t, before+1, eras(t, follower))
	}

	// After a recovery, an era that begins before a position that was seen means that it was lost.
	admin, err = pgx.Connect(ctx, pg.url(""))
	require.NoError(t, err)
	defer admin.Close(ctx)
	_, err = admin.Exec(ctx, "INSERT INTO lost.eras (id, after, place) VALUES (7, 0, '')")
	require.NoError(t, err)
	_, err = misled.History(ctx)
	require.ErrorIs(t, err, engine.ErrStopped)
}

// Neither the upgrade nor a table that the role cannot use is mistaken for a recovery. A writer that
// cannot use the table warns once, and a reader never does.
func TestRecovery_NoNeedlessEra(t *testing.T) {
	o := postgres.Options{Shard: releasedShard(t), Shared: true}
	execute(t, o.Shard, `CREATE ROLE @ LOGIN; GRANT ALL ON SCHEMA @ TO @; GRANT ALL ON ALL TABLES IN SCHEMA @ TO @;
		ALTER TABLE @.nodes OWNER TO @`)
	defer open(t, o).Close()
	awaitUpgrade(t, o.Shard)
	awaitRow(t, "SELECT tableowner = schemaname FROM pg_tables WHERE schemaname = $1 AND tablename = 'savepoint_recovery'", o.Shard)
	defer slog.SetDefault(slog.Default())
	for _, sql := range []string{
		"SELECT 1",
		"UPDATE @.savepoint_recovery SET noticed = now() + interval '1 day'",
		"REVOKE INSERT ON @.savepoint_recovery FROM @; DELETE FROM @.savepoint_recovery",
		"REVOKE ALL ON @.savepoint_recovery FROM @",
	} {
		var log lockedBuffer
		slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
		execute(t, o.Shard, sql)
		e, err := postgres.Open(t.Context(), server(t).urlAs(o.Shard, "postgres", ""), o)
		require.NoError(t, err, sql)
		require.Equal(t, 1, eras(t, e), sql)
		require.NoError(t, e.Close())
		e, err = postgres.Open(t.Context(), server(t).urlAs(o.Shard, "postgres", ""), postgres.Options{Shard: o.Shard, ReadOnly: true})
		require.NoError(t, err, sql)
		require.Equal(t, 1, eras(t, e), sql)
		require.NoError(t, e.Close())
		require.Equal(t, strings.Count(sql, "REVOKE"), log.count("grant it SELECT and INSERT"), sql)
	}
}

// The key is stored, and all servers of a shard must compute the same one.
func TestHistory_EraNode(t *testing.T) {
	for _, id := range []int64{0, 7, math.MinInt64, math.MaxInt64} {
		var want [16]byte
		sql := fmt.Sprintf("SELECT overlay(md5('%d'::bigint::text) placing '8' from 13)::uuid", id)
		require.NoError(t, administrator(t).QueryRow(t.Context(), sql).Scan(&want))
		require.Equal(t, want, postgres.EraNode(id))
	}
}

// Roles that were granted the tables before the upgrade can still dump the shard, and notice a
// recovery. No role gains the right to write.
func TestRecovery_InheritsGrants(t *testing.T) {
	o := postgres.Options{Shard: releasedShard(t), Shared: true}
	backup := o.Shard + "-backup"
	execute(t, o.Shard, `CREATE ROLE @ LOGIN; CREATE ROLE "`+backup+`" LOGIN; GRANT USAGE ON SCHEMA @ TO PUBLIC;
		GRANT SELECT ON ALL TABLES IN SCHEMA @ TO PUBLIC; GRANT SELECT ON ALL SEQUENCES IN SCHEMA @ TO PUBLIC;
		GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA @ TO @`)
	defer open(t, o).Close()
	awaitUpgrade(t, o.Shard)
	_, err := exec.Command(filepath.Join(binaries(), "pg_dump"), "--schema="+o.Shard, server(t).urlAs(backup, "postgres", "")).Output()
	assert.NoError(t, err, "pg_dump")
	awaitRow(t, "SELECT NOT has_table_privilege($1, quote_ident($2) || '.savepoint_recovery', 'INSERT')", backup, o.Shard)

	execute(t, o.Shard, "TRUNCATE @.savepoint_recovery") // as a recovery does
	e, err := postgres.Open(t.Context(), server(t).urlAs(o.Shard, "postgres", ""), o)
	require.NoError(t, err)
	defer e.Close()
	require.Equal(t, 2, eras(t, e))
}

// A heartbeat from before the clock was set back does not hide a recovery.
func TestRecovery_ClockSetBack(t *testing.T) {
	o := postgres.Options{Shard: newShard(), Shared: true}
	defer open(t, o).Close()
	execute(t, o.Shard, "UPDATE @.nodes SET seen = now() + interval '1 hour'; TRUNCATE @.savepoint_recovery")
	for range 2 {
		e := open(t, o)
		defer e.Close()
		require.Equal(t, 2, eras(t, e))
	}
}

// The row that a dead writer of an early release has left, with a UUID of version 4, does not hide
// a recovery. New rows have version 8, without which the previous release would begin no era.
func TestRecovery_NodeVersions(t *testing.T) {
	o := postgres.Options{Shard: newShard(), Shared: true}
	defer open(t, o).Close()
	awaitRow(t, fmt.Sprintf("SELECT bool_and(substr(node::text, 15, 1) = '8') FROM %q.nodes", o.Shard))
	execute(t, o.Shard, "INSERT INTO @.nodes (node) VALUES (gen_random_uuid()); TRUNCATE @.savepoint_recovery")
	e := open(t, o)
	defer e.Close()
	require.Equal(t, 2, eras(t, e))
}

// An application may have added tables of its own to the shard's schema.
func TestRecovery_ApplicationTable(t *testing.T) {
	shard := releasedShard(t)
	execute(t, shard, `CREATE TABLE @."recovery" (player text, code text)`)
	defer open(t, postgres.Options{Shard: shard}).Close()
	awaitUpgrade(t, shard)
}
