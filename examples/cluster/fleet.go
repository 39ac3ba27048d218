package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// fleet manages this server's share of the shards. Each server writes a heartbeat to a table, and
// takes unowned shards up to its fair share. It is harmless if the table is briefly out of date,
// because only the lease determines which server owns a shard.
type fleet struct {
	db    *pgxpool.Pool
	url   string
	addr  string // this server's address
	lease time.Duration

	mu    sync.Mutex
	mine  map[int]*shard
	tasks sync.WaitGroup // one per shard, from before it is opened until it is closed
}

// silence returns how long a server can be silent before it is presumed dead. A live server writes
// its heartbeat and renews its leases more often than that. The time must be short, because
// postgres.Open watches an owned shard for a third of the lease before it takes over, and that
// should be finished when the lease expires.
func (f *fleet) silence() time.Duration { return f.lease / 4 }

// run keeps the shards balanced until ctx is canceled, and then releases all of them.
func (f *fleet) run(ctx context.Context) error {
	// The lock serializes servers that start at the same time.
	const table = `SELECT pg_advisory_xact_lock(7000); CREATE TABLE IF NOT EXISTS servers (addr text PRIMARY KEY, seen timestamptz NOT NULL)`
	if _, err := f.db.Exec(ctx, table); err != nil {
		return err
	}
	for tick := time.Tick(f.lease / 20); ctx.Err() == nil; {
		share, free, err := f.look(ctx)
		if err == nil {
			f.balance(ctx, share, free)
		} else if ctx.Err() == nil {
			slog.Warn("the database is not responding", "error", err)
		}
		select {
		case <-tick:
		case <-ctx.Done():
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.lease)
	defer cancel()
	_, err := f.db.Exec(last, "DELETE FROM servers WHERE addr = $1", f.addr)
	f.tasks.Wait()
	slog.Info("released all shards")
	return err
}

// look writes this server's heartbeat. It returns how many shards each live server should own, and
// which shards are free.
func (f *fleet) look(ctx context.Context) (share int, free []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, f.lease)
	defer cancel()
	var others int
	err = f.db.QueryRow(ctx, `WITH me AS (INSERT INTO servers VALUES ($1, now()) ON CONFLICT (addr) DO UPDATE SET seen = now())
		SELECT count(*) FROM servers WHERE addr <> $1 AND seen > now() - $2::interval`, f.addr, f.silence()).Scan(&others)
	for n := 0; n < shards && err == nil; n++ {
		var until time.Time
		_, until, err = postgres.OwnerOf(ctx, f.db, schema(n))
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		if time.Until(until) < f.lease-f.silence() {
			free = append(free, n)
		}
	}
	return (shards + others) / (1 + others), free, err
}

// balance releases the shards that exceed this server's share, or takes free shards until it has
// its share.
func (f *fleet) balance(ctx context.Context, share int, free []int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, waits := range []bool{true, false} { // release shards that are not open yet first
		for n, s := range f.mine {
			if len(f.mine) > share && waits == (s.games == nil) {
				slog.Info("releasing a shard", "shard", schema(n))
				delete(f.mine, n)
				s.end()
			}
		}
	}
	for _, n := range free {
		if len(f.mine) < share && f.mine[n] == nil {
			f.take(ctx, n)
		}
	}
}

// take acquires and serves a shard in the background, until ctx is canceled, balance releases the
// shard, or another server takes it over.
func (f *fleet) take(ctx context.Context, n int) {
	s := new(shard)
	s.ctx, s.end = context.WithCancel(ctx)
	f.mine[n] = s
	f.tasks.Go(func() {
		err := s.own(f.url, postgres.Options{Shard: schema(n), Addr: f.addr, Lease: f.lease, Wait: f.lease}, func(games *savepoint.Store[game.Game]) {
			slog.Info("serving a shard", "shard", schema(n))
			f.mu.Lock()
			defer f.mu.Unlock()
			s.games = games
		})
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, savepoint.ErrLocked) { // ErrLocked: another server was faster
			slog.Warn("a shard is not served", "shard", schema(n), "error", err)
		}
		s.end()
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.mine[n] == s {
			delete(f.mine, n)
		}
	})
}

// open returns shard n if this server owns it, or nil.
func (f *fleet) open(n int) *shard {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.mine[n]; s != nil && s.games != nil {
		return s
	}
	return nil
}
