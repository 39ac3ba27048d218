package postgres_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// hand appends events with handwritten SQL, as an application without savepoint would. pgx prepares
// the statements, and the pool has as many connections as a shard.
type hand struct {
	pool     *pgxpool.Pool
	schema   string
	versions []int64 // of each writer's machine
	events   atomic.Int64
}

func newHand(b testing.TB, url string) *hand {
	pool, err := pgxpool.New(b.Context(), url+"&pool_max_conns=16")
	require.NoError(b, err)
	b.Cleanup(pool.Close)
	h := &hand{pool: pool, schema: fmt.Sprintf("hand_%d", shards.Add(1)), versions: make([]int64, 512)}
	for _, sql := range []string{
		`CREATE SCHEMA %s`,
		`CREATE TABLE %s.games (id text PRIMARY KEY, version bigint NOT NULL, state text NOT NULL) WITH (fillfactor = 70)`,
		`CREATE TABLE %s.events (id text, version bigint, event text NOT NULL, PRIMARY KEY (id, version))`,
		`INSERT INTO %s.games SELECT 'm' || n, 0, '' FROM generate_series(0, 511) AS n`,
	} {
		_, err := pool.Exec(b.Context(), h.sql(sql))
		require.NoError(b, err)
	}
	return h
}

func (h *hand) sql(text string) string { return fmt.Sprintf(text, h.schema) }

// steps returns the straightforward contender: a transaction with an UPDATE that checks the
// version, followed by an INSERT.
func (h *hand) steps() *contender {
	update := h.sql(`UPDATE %s.games SET version = version + 1, state = $3 WHERE id = $1 AND version = $2`)
	insert := h.sql(`INSERT INTO %s.events VALUES ($1, $2, $3)`)
	return &contender{name: "by hand", size: h.size, events: &h.events, append: func(ctx context.Context, w int) error {
		id, version := fmt.Sprint("m", w), h.versions[w]
		tx, err := h.pool.Begin(ctx)
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx)
		tag, err := tx.Exec(ctx, update, id, version, benchEvent.What)
		if err != nil {
			return err
		}
		if tag.RowsAffected() != 1 {
			return fmt.Errorf("machine %s is not at version %d", id, version)
		}
		if _, err := tx.Exec(ctx, insert, id, version+1, benchEvent.What); err != nil {
			return err
		}
		return h.appended(w, tx.Commit(ctx))
	}}
}

// statement returns the optimized contender: one statement does both, in one round trip.
func (h *hand) statement() *contender {
	sql := h.sql(`WITH u AS (UPDATE %[1]s.games SET version = version + 1, state = $3 WHERE id = $1 AND version = $2 RETURNING id, version)
		INSERT INTO %[1]s.events SELECT id, version, $3 FROM u`)
	return &contender{name: "by hand, in one statement", size: h.size, events: &h.events, append: func(ctx context.Context, w int) error {
		tag, err := h.pool.Exec(ctx, sql, fmt.Sprint("m", w), h.versions[w], benchEvent.What)
		if err == nil && tag.RowsAffected() != 1 {
			err = fmt.Errorf("version %d is not the latest one", h.versions[w])
		}
		return h.appended(w, err)
	}}
}

func (h *hand) appended(writer int, err error) error {
	if err == nil {
		h.versions[writer]++
		h.events.Add(1)
	}
	return err
}

func (h *hand) load(ctx context.Context, m int) error {
	var version int64
	var state string
	return h.pool.QueryRow(ctx, h.sql(`SELECT version, state FROM %s.games WHERE id = $1`), fmt.Sprint("m", m)).Scan(&version, &state)
}

// size returns the total size of the tables and their indexes.
func (h *hand) size() (bytes int64) {
	err := h.pool.QueryRow(context.Background(), `SELECT sum(pg_total_relation_size(c.oid))::bigint FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname = $1 AND c.relkind = 'r'`, h.schema).Scan(&bytes)
	if err != nil {
		return 0
	}
	return bytes
}
