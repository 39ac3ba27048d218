package postgres_test

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// No kind of write visits the old versions of the row that an open snapshot retains.
func TestStateRow_OpenSnapshot(t *testing.T) {
	ctx, shard := t.Context(), newShard()
	e := open(t, postgres.Options{Shard: shard, Lease: time.Hour}).(*postgres.Owned)
	defer e.Close()
	_, err := administrator(t).Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
	require.NoError(t, err)
	execute(t, shard, "ALTER TABLE @.state SET (autovacuum_enabled = off)") // Its reads would count.
	play := func(machine string) int {
		return pagesOf(t, e, "state", func() {
			var memo engine.Memo
			for seq := range uint64(20) {
				w := appendTo(machine, seq, 1)
				if seq%2 == 0 {
					w.Memo = &memo
				}
				require.NoError(t, commit(ctx, e, w))
				require.Error(t, commit(ctx, e, w))
				require.NoError(t, e.Renew(ctx))
			}
		})
	}
	early := play("early")
	for range 3000 {
		require.NoError(t, e.Renew(ctx))
	}
	require.Less(t, play("late"), 2*early)
}

// Another session changes the row while a write, which has found it by its address, waits for it.
func TestStateRow_ChangedMeanwhile(t *testing.T) {
	for _, c := range []struct {
		change string
		err    error
		last   uint64
	}{
		{"UPDATE %q.state SET listened = now()", nil, 2},
		{"CLUSTER %q.state USING state_pkey", nil, 2},
		{"UPDATE %q.state SET owner = gen_random_uuid(), epoch = epoch + 1", engine.ErrLost, 1},
		// The row of another owner ends up at the very address that the writer remembers.
		{`SET LOCAL search_path = %q; DO $$ DECLARE s state; was tid := (SELECT ctid FROM state); BEGIN
			UPDATE state SET owner = gen_random_uuid() RETURNING * INTO s;
			TRUNCATE state;
			INSERT INTO state SELECT s.*;
			WHILE (SELECT ctid FROM state) < was LOOP UPDATE state SET pos = pos; END LOOP;
		END $$`, engine.ErrLost, 1},
	} {
		for _, memo := range []*engine.Memo{nil, {}} {
			ctx, shard, other := t.Context(), newShard(), administrator(t)
			e := open(t, postgres.Options{Shard: shard, Lease: time.Hour})
			defer e.Close()
			first, second := appendTo("m", 0, 1), appendTo("m", 1, 1)
			first.Memo, second.Memo = memo, memo
			require.NoError(t, commit(ctx, e, first))
			_, err := other.Exec(ctx, "BEGIN;"+fmt.Sprintf(c.change, shard))
			require.NoError(t, err)
			done := make(chan error, 1)
			go func() { done <- commit(ctx, e, second) }()
			awaitRow(t, "SELECT count(*) > 0 FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid))", other.PgConn().PID())
			_, err = other.Exec(ctx, "COMMIT")
			require.NoError(t, err)
			require.ErrorIs(t, <-done, c.err, c.change)
			var last, events uint64
			require.NoError(t, other.QueryRow(ctx, fmt.Sprintf("SELECT pos, (SELECT count(*) FROM %[1]q.events) FROM %[1]q.state", shard)).Scan(&last, &events))
			require.Equal(t, []uint64{c.last, c.last}, []uint64{last, events}, c.change)
		}
	}
}

// A base backup, which the documentation recommends, retains no old versions, and writes prune them.
func TestStateRow_BaseBackup(t *testing.T) {
	t.Parallel()
	server(t) // or skip
	c, err := newCluster(inMemory())
	require.NoError(t, err)
	t.Cleanup(c.remove)
	e, err := postgres.Open(t.Context(), c.url(""), postgres.Options{Shared: true})
	require.NoError(t, err)
	defer e.Close()
	backup := exec.CommandContext(t.Context(), filepath.Join(c.bin, "pg_basebackup"), "-d", c.url(""), "-D", "-", "-F", "tar", "-X", "fetch", "-c", "fast")
	out, err := backup.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, backup.Start())
	_, err = out.Read(make([]byte, 1)) // The backup has begun, and lasts until the rest is read.
	require.NoError(t, err)
	for seq := range uint64(500) {
		require.NoError(t, commit(t.Context(), e, appendTo("m", seq, 1)))
	}
	pages, err := e.(*postgres.Shared).Statistic(t.Context(), "pg_relation_size(relid) / 8192 FROM pg_stat_progress_basebackup, pg_stat_user_tables", "state")
	require.NoError(t, err)
	require.Less(t, pages, 5)
	_, err = io.Copy(io.Discard, out)
	require.NoError(t, err)
	require.NoError(t, backup.Wait())
}
