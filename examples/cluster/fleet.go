package main

import (
	"context"
	"errors"
	"io/fs"
	"log"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/postgres"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// fleet is this server's part in sharing the shards. Each server shows in a table that it is alive,
// and takes shards without an owner, up to its fair share. If the table is wrong for a moment, no
// game is harmed: the lease of a shard alone decides which server owns it.
type fleet struct {
	db    *pgxpool.Pool
	url   string
	addr  string // of this server
	lease time.Duration

	mu    sync.Mutex
	mine  map[int]*shard
	tasks sync.WaitGroup // one for each shard, from its opening until it is closed
}

// silence is after which time a server counts as gone. One that is alive is seen, and renews its
// leases, more often. postgres.Open watches a shard for a third of the lease before it takes it
// from an owner, and that has to end with the lease.
func (f *fleet) silence() time.Duration { return f.lease / 4 }

// run takes part until ctx ends, and then releases all shards.
func (f *fleet) run(ctx context.Context) error {
	// The lock is for servers that start at the same moment.
	const table = `SELECT pg_advisory_xact_lock(7000); CREATE TABLE IF NOT EXISTS servers (addr text PRIMARY KEY, seen timestamptz NOT NULL)`
	if _, err := f.db.Exec(ctx, table); err != nil {
		return err
	}
	for tick := time.Tick(f.lease / 20); ctx.Err() == nil; {
		share, free, err := f.look(ctx)
		if err == nil {
			f.balance(ctx, share, free)
		} else if ctx.Err() == nil {
			log.Printf("the database is not responding: %v", err)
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
	log.Print("released all shards")
	return err
}

// look shows the others that this server is alive. It returns how many shards each living server
// should have, and which shards are free.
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

// balance releases what this server has beyond its share, or takes free shards up to it.
func (f *fleet) balance(ctx context.Context, share int, free []int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, waits := range []bool{true, false} { // for a shard, or serves it
		for n, s := range f.mine {
			if len(f.mine) > share && waits == (s.games == nil) {
				log.Printf("gives %s back", schema(n))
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

// take owns a shard in the background, until ctx ends, balance releases it or another server has
// taken it.
func (f *fleet) take(ctx context.Context, n int) {
	s := new(shard)
	s.ctx, s.end = context.WithCancel(ctx)
	f.mine[n] = s
	f.tasks.Go(func() {
		err := s.own(f.url, postgres.Options{Shard: schema(n), Addr: f.addr, Lease: f.lease, Wait: f.lease}, func(games *savepoint.Store[game.Game]) {
			log.Printf("serves %s", schema(n))
			f.mu.Lock()
			defer f.mu.Unlock()
			s.games = games
		})
		if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, savepoint.ErrLocked) { // another server was faster
			log.Printf("%s: %v", schema(n), err)
		}
		s.end()
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.mine[n] == s {
			delete(f.mine, n)
		}
	})
}

// open returns a shard that this server owns, or nil.
func (f *fleet) open(n int) *shard {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.mine[n]; s != nil && s.games != nil {
		return s
	}
	return nil
}
