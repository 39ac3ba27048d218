package read

import (
	"context"
	"log/slog"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/bases"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/dictionary"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// A Reader reads the machines and records of one file. Its fields must not change once it is
// shared, and it is then safe for concurrent use.
type Reader struct {
	Path   string // for the log
	Logger *slog.Logger

	// View runs fn in a read transaction.
	View func(fn func(tx *buckets.Tx) error) error
	// AwaitHeads waits until it is known that the buckets have lost no head.
	AwaitHeads func(ctx context.Context) error

	Memtable     *memtable.Table // nil if everything is in the buckets
	Keys         *format.Keyring
	Dictionaries dictionary.Set
	Bases        *bases.Spares

	ReadBytes int // the most stored bytes that one transaction copies
	Gathered  int // the most index entries that are rebuilt from the events at a time

	// A file that is only read may have corrupt counters. Its last position is then the one that Open
	// has worked out.
	ReadOnly   bool
	LastAtOpen uint64

	loaders sync.Pool // of *loader
}

func (r *Reader) newLoader() *loader {
	if l, ok := r.loaders.Get().(*loader); ok {
		return l
	}
	return new(loader)
}

// Load implements [engine.Engine.Load].
func (r *Reader) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	l := r.newLoader()
	defer l.free(r)
	return l.load(ctx, r, machine, want, fn)
}

// Written implements [engine.Engine.Written].
func (r *Reader) Written(ctx context.Context, machine string) (kind uint32, schema uint64, err error) {
	l := r.newLoader()
	defer l.free(r)
	_, err = l.load(ctx, r, machine, engine.LoadRange{}, nil)
	return l.head.Kind, l.head.Schema, err
}

// Scan implements [engine.Engine.Scan].
func (r *Reader) Scan(ctx context.Context, prefix, after string, limit int, fn func(machine string, h engine.Head) error) error {
	if err := r.AwaitHeads(ctx); err != nil {
		return err
	}
	return newHeadScan(r, prefix, after).run(ctx, limit, fn)
}

// Feed implements [engine.Engine.Feed].
func (r *Reader) Feed(ctx context.Context, after uint64, limit int, fn func(engine.Record) error) (uint64, error) {
	return newFeed(r, after, limit).feed(ctx, fn)
}

// Query implements [engine.Engine.Query].
func (r *Reader) Query(ctx context.Context, q engine.Query, fn func(engine.Record) error) error {
	if q.After == engine.All {
		return ctx.Err()
	}
	return newQuery(r, q).query(ctx, fn)
}
