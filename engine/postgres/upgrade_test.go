package postgres_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// execute runs statements in which @ stands for the shard's schema.
func execute(t *testing.T, shard, sql string) {
	t.Helper()
	admin := administrator(t)
	defer admin.Close(t.Context())
	_, err := admin.Exec(t.Context(), strings.ReplaceAll(sql, "@", pgx.Identifier{shard}.Sanitize()))
	require.NoError(t, err)
}

// releasedShard returns a shard with the tables that earlier releases create.
func releasedShard(t *testing.T) string {
	shard := newShard()
	execute(t, shard, "CREATE SCHEMA @;"+postgres.FirstMigration()+"UPDATE @.state SET format = 1")
	return shard
}

// awaitBlocked waits until a statement that contains text waits for a lock.
func awaitBlocked(t *testing.T, shard, text string) {
	t.Helper()
	awaitRow(t, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND strpos(query, $1) > 0 AND strpos(query, $2) > 0", shard, text)
}

// The first table that is upgraded is locked by a long read, as by pg_dump, and then an old
// snapshot delays the indexes. Writes, queries and a follower's lists work in each phase.
func TestUpgrade_WhileInUse(t *testing.T) {
	ctx, shard := t.Context(), releasedShard(t)
	dump, err := administrator(t).Begin(ctx)
	require.NoError(t, err)
	_, err = dump.Exec(ctx, fmt.Sprintf("LOCK %q.machines IN ACCESS SHARE MODE", shard))
	require.NoError(t, err)

	e := open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
	s := labeled(t, e, savepoint.Options{}, savepoint.SnapshotOnly)
	follower := open(t, postgres.Options{Shard: shard, ReadOnly: true})
	f := labeled(t, follower, following, savepoint.SnapshotOnly)
	var events uint64
	use := func(label string) {
		t.Helper()
		for range 2 {
			expectLabeled(t, f, label)
		}
		setLabel(t, s, "game", label)
		expectLabeled(t, f, label, "game")
		require.NoError(t, commit(ctx, e, appendTo("events", events, int64(events+1))))
		events++
		found := 0
		require.NoError(t, follower.Query(ctx, engine.Query{MinTime: int64(events), MaxTime: 100}, func(engine.Record) error { found++; return nil }))
		require.Equal(t, 1, found)
	}
	awaitBlocked(t, shard, "ADD COLUMN")
	use("without the columns")

	snapshot, err := administrator(t).BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	require.NoError(t, err)
	_, err = snapshot.Exec(ctx, "SELECT 1")
	require.NoError(t, err)
	require.NoError(t, dump.Rollback(ctx))
	awaitBlocked(t, shard, "CREATE INDEX")
	use("without the indexes")

	// Close interrupts the build, and the next owner starts it again.
	require.NoError(t, s.DB().Close())
	awaitRow(t, "SELECT count(*) = 0 FROM pg_stat_progress_create_index")
	require.NoError(t, snapshot.Rollback(ctx))
	e = open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
	s = labeled(t, e, savepoint.Options{}, savepoint.SnapshotOnly)
	awaitUpgrade(t, shard)
	use("with everything")
}

// Writers that were open before the columns existed start to track their changes.
func TestUpgrade_SharedWriters(t *testing.T) {
	shard := releasedShard(t)
	var both [2]*postgres.Shared
	for i := range both {
		both[i] = open(t, postgres.Options{Shard: shard, Shared: true}).(*postgres.Shared)
		defer both[i].Close()
	}
	awaitUpgrade(t, shard)
	for i, e := range both {
		write := appendTo(fmt.Sprint("m", i), 0, 1)
		write.Memo = new(engine.Memo) // so that later appends use the prepared statement
		require.NoError(t, commit(t.Context(), e, write))
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			before, err := both[1-i].Changes(t.Context(), "", "")
			require.NoError(c, err)
			write.Expect, write.Seq = write.Seq, write.Seq+1
			require.NoError(c, commit(t.Context(), e, write))
			after, err := both[1-i].Changes(t.Context(), "", before.Mark)
			require.NoError(c, err)
			require.Equal(c, []string{write.Machine}, after.Machines)
		}, time.Minute, 5*time.Millisecond)
	}
}

func TestUpgrade_Publication(t *testing.T) {
	execute(t, "", "CREATE PUBLICATION analytics FOR ALL TABLES")
	defer execute(t, "", "DROP PUBLICATION analytics")
	for _, shard := range []string{newShard(), releasedShard(t)} {
		_, s := tallies(t, open(t, postgres.Options{Shard: shard}), savepoint.Options{})
		_, err := s.Append(t.Context(), "m", added{"x"})
		require.NoError(t, err)
		require.NoError(t, s.Purge(t.Context(), "m"))
	}
}

// lockedBuffer is a log that a test can read while it is being written.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *lockedBuffer) contains(text string) bool { return l.count(text) > 0 }

func (l *lockedBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.b.String(), text)
}

// A role that may write to the tables but does not own them keeps working, before and after
// their owner has upgraded them.
func TestUpgrade_NotOwner(t *testing.T) {
	shard := releasedShard(t)
	execute(t, shard, "CREATE ROLE @ LOGIN; GRANT USAGE ON SCHEMA @ TO @; GRANT ALL ON ALL TABLES IN SCHEMA @ TO @")
	var log lockedBuffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	for seq := range uint64(2) {
		e, err := postgres.Open(t.Context(), server(t).urlAs(shard, "postgres", ""), postgres.Options{Shard: shard})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return log.contains("the role that owns its tables") }, time.Minute, time.Millisecond)
		require.NoError(t, commit(t.Context(), e, appendTo("m", seq, 1)))
		require.NoError(t, e.Close())
		e = open(t, postgres.Options{Shard: shard})
		awaitUpgrade(t, shard)
		require.NoError(t, e.Close())
	}
}
