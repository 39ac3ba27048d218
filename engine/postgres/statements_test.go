package postgres_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// A call reads only its own rows, even if it was planned when the tables were known to be tiny.
func TestStatements_AnalyzedWhileSmall(t *testing.T) {
	tables := []string{"machines", "events", "snapshots", "trimmed"}
	for _, small := range []int{1, 5} {
		ctx, shard := t.Context(), newShard()
		e := open(t, postgres.Options{Shard: shard, Lease: time.Hour}).(*postgres.Owned)
		defer e.Close()
		// play takes n machines through the first steps of a life that uses every statement.
		play := func(prefix string, n, steps int) {
			for step := range uint64(steps) {
				writes := make([]engine.Write, n)
				for i := range writes {
					w := appendTo(fmt.Sprint(prefix, i), step, 1)
					switch step {
					case 1:
						w.TrimTo, w.Snapshots = 1, []engine.Snapshot{{Seq: 2, Bytes: []byte("s")}}
					case 2:
						w.Drop = []uint64{2}
					case 3:
						w.Restore = []engine.StoredEvent{{Seq: 1, Pos: 1, Event: w.Events[0]}}
						w.Seq, w.Events = 3, nil
					case 4:
						w = engine.Write{Machine: w.Machine, Expect: 3, Purge: true}
					}
					writes[i] = w
				}
				require.NoError(t, commit(ctx, e, writes...))
			}
		}
		rows := func(table string) int {
			n, err := e.Statistic(ctx, "seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables", table)
			require.NoError(t, err)
			return n
		}
		play("first", small, 2)
		for _, table := range tables {
			execute(t, shard, "ALTER TABLE @."+table+" SET (autovacuum_enabled = off); ANALYZE @."+table)
		}
		var pos uint64
		read := func() {
			ignore := func(engine.Record) error { return nil }
			var err error
			pos, err = e.Feed(ctx, pos, 1000, ignore)
			require.NoError(t, err)
			require.NoError(t, e.Query(ctx, engine.Query{Limit: 2, Newest: true}, ignore))
		}
		play("planned", 1, 5)
		read()
		play("other", 300, 2)
		read()
		for _, table := range tables {
			before := rows(table)
			play(table, 1, 5)
			play("kept "+table, 1, 1)
			read()
			assert.Less(t, rows(table)-before, 50, "%s, analyzed with %d rows", table, small)
		}
	}
}

// An update by hand moves a machine's row while a write, which has its old address, waits for it.
func TestStatements_RowMovedMeanwhile(t *testing.T) {
	ctx, other := t.Context(), administrator(t)
	e, shard := measured(t)
	require.NoError(t, commit(ctx, e, appendTo("m", 0, 1)))
	_, err := other.Exec(ctx, fmt.Sprintf("BEGIN; UPDATE %q.machines SET cuts = cuts", shard))
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- commit(ctx, e, appendTo("m", 1, 1)) }()
	awaitRow(t, "SELECT count(*) > 0 FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid))", other.PgConn().PID())
	_, err = other.Exec(ctx, "COMMIT")
	require.NoError(t, err)
	require.NoError(t, <-done)
	require.NoError(t, commit(ctx, e, appendTo("m", 2, 1)))
}
