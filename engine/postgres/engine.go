package postgres

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

var (
	_ engine.Engine        = (*shardEngine)(nil)
	_ engine.ChangeTracker = (*shardEngine)(nil)
	_ engine.Listener      = (*shared)(nil)
	_ engine.Owner         = (*Owned)(nil)
)

// shardEngine implements the methods common to shared and Owned.
type shardEngine struct {
	*reader
	writer *writer // nil if the engine is read-only
	news   *notifier
	limits engine.Limits
	report engine.OpenReport

	background context.Context
	cancel     context.CancelFunc
	tasks      sync.WaitGroup
	close      sync.Once
}

// shared is an engine for a shard that several processes write to, or a read-only engine. Its
// method Listen reports the writes of other processes.
type shared struct{ *shardEngine }

// Owned is an engine for a shard that this process owns.
type Owned struct{ *shardEngine }

// writable returns nil if the engine can write, and otherwise the reason why it cannot.
func (e *shardEngine) writable(ctx context.Context) error {
	switch {
	case e.isClosed():
		return engine.ErrClosed
	case e.writer == nil:
		return engine.ErrReadOnly
	}
	return ctx.Err()
}

// Commit implements [engine.Engine]. It stores the steps in order, and writes the result of
// steps[i] to out[i]. A step can be rejected without affecting the others.
func (e *shardEngine) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	if err := e.writable(ctx); err != nil {
		return nothingStored(err)
	}
	notify, err := e.writer.commit(ctx, steps, out, e.limits)
	if notify {
		e.news.add(steps, out)
	}
	if err != nil {
		return e.shard.explain(err)
	}
	return nil
}

// Load implements [engine.Engine]. It returns the head of one machine, and calls fn for the
// snapshots and events that want selects.
func (e *shardEngine) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	return e.load(ctx, machine, want, fn)
}

// Scan implements [engine.Engine]. It calls fn with the head of each machine whose key starts with
// prefix and is greater than the argument after. It visits at most limit machines; 0 means no
// limit.
func (e *shardEngine) Scan(ctx context.Context, prefix, after string, limit int, fn func(machine string, h engine.Head) error) error {
	return e.scan(ctx, prefix, after, limit, fn)
}

// Heads implements [engine.Engine]. It calls fn with the head of each of the given machines
// that exists.
func (e *shardEngine) Heads(ctx context.Context, machines []string, fn func(machine string, h engine.Head) error) error {
	return e.heads(ctx, machines, fn)
}

// Changes implements [engine.ChangeTracker]. It returns the machines whose key starts with prefix
// and that have been written to since an earlier call of Changes. To identify that call, pass the
// Mark field of its result as the argument since.
//
// Changes sets Unknown in the result, meaning that any machine may have changed, if one of the
// following has happened since the earlier call:
//
//   - a new owner has opened the shard;
//   - the PostgreSQL server has restarted;
//   - a process has written before it noticed that the shard was upgraded; see changes.go.
func (e *shardEngine) Changes(ctx context.Context, prefix, since string) (engine.Changes, error) {
	return e.changes(ctx, prefix, since)
}

// Note implements [engine.Engine]. It returns the small value stored under name, or nil if there is
// none.
func (e *shardEngine) Note(ctx context.Context, name string) ([]byte, error) {
	return e.note(ctx, name)
}

// SetNote implements [engine.Engine]. It stores a small value under name. A nil value removes it.
func (e *shardEngine) SetNote(ctx context.Context, name string, value []byte) error {
	_, err := e.setNote(ctx, name, value, false, nil)
	return err
}

// SwapNote implements [engine.Engine]. It is a compare-and-swap: it stores value under name only if
// the current value equals the argument old, and reports whether it did so.
func (e *shardEngine) SwapNote(ctx context.Context, name string, old, value []byte) (bool, error) {
	return e.setNote(ctx, name, value, true, old)
}

func (e *shardEngine) setNote(ctx context.Context, name string, value []byte, swap bool, old []byte) (bool, error) {
	err := e.writable(ctx)
	if err != nil {
		return false, err
	}
	did, err := e.writer.setNote(ctx, name, value, swap, old)
	if err != nil {
		return false, fmt.Errorf("note %q: %w", name, e.shard.explain(err))
	}
	return did, nil
}

// Counts implements [engine.Engine]. It returns the number of machines by kind, schema version and
// phase.
func (e *shardEngine) Counts(ctx context.Context) ([]engine.Count, error) { return e.counts(ctx) }

// Limits implements [engine.Engine]. It returns the engine's capabilities and limits, which never
// change.
func (e *shardEngine) Limits() engine.Limits { return e.limits }

// Size implements [engine.Engine]. It reports the number of machines and the size of the shard's
// tables and indexes, but not the server's free space.
func (e *shardEngine) Size(ctx context.Context) (engine.Size, error) { return e.size(ctx) }

// Feed implements [engine.Engine]. It calls fn for the records of all machines, in position order,
// starting at the first position greater than the argument after. It stops after limit records; 0
// means no limit. It returns the position from which a later call can continue.
func (e *shardEngine) Feed(ctx context.Context, after uint64, limit int, fn func(engine.Record) error) (uint64, error) {
	return e.feed(ctx, after, limit, fn)
}

// History implements [engine.Engine]. It returns the ranges of positions that this shard has
// assigned, each with a random ID. A feed reader uses them to check that a position that it saved
// earlier came from this shard, and not from a copy that has diverged.
func (e *shardEngine) History(ctx context.Context) (engine.History, error) { return e.timeline(ctx) }

// Query implements [engine.Engine]. The PostgreSQL server filters the events.
func (e *shardEngine) Query(ctx context.Context, q engine.Query, fn func(engine.Record) error) error {
	return e.query(ctx, q, fn)
}

// Buckets implements [engine.Engine], reporting each table as a bucket. It reads every row, which
// is slow in a large shard.
func (e *shardEngine) Buckets(ctx context.Context) (engine.Usage, error) { return e.buckets(ctx) }

// Notes implements [engine.Engine]. It returns the sorted names of all values stored with
// SetNote.
func (e *shardEngine) Notes(ctx context.Context) ([]string, error) { return e.noteNames(ctx) }

// Written implements [engine.Engine]. It returns the kind and schema version of the latest write
// to a machine, or zeros if the machine does not exist.
func (e *shardEngine) Written(ctx context.Context, machine string) (kind uint32, schema uint64, err error) {
	return e.written(ctx, machine)
}

// Inherit makes h, the [engine.History] of another database, part of this shard's timeline. Package
// transfer calls Inherit when it copies that database into the shard. As a result, a feed reader
// that saved a position in the other database can resume from that position here. Positions
// assigned after the call are recorded as this shard's own.
func (e *shardEngine) Inherit(ctx context.Context, h engine.History) error {
	if err := e.writable(ctx); err != nil {
		return err
	}
	return e.rewrite(ctx, func() error { return e.writer.inherit(ctx, h.Eras) })
}

// Rewind discards the [engine.History] of a shard without machines, so that positions start at 1
// again. It fails with [engine.ErrLocked] if another process has the shard open for writing, and
// otherwise if the shard has machines. Package transfer calls it to replace the shard's contents.
func (e *shardEngine) Rewind(ctx context.Context) error {
	if err := e.writable(ctx); err != nil {
		return err
	}
	return e.rewrite(ctx, func() error { return e.writer.rewind(ctx) })
}

// OpenReport implements [engine.Engine]. It returns what the engine found when it opened the
// shard.
func (e *shardEngine) OpenReport() engine.OpenReport { return e.report }

// closeTime is how long Close waits for reads in progress.
const closeTime = time.Second

// Close implements [engine.Engine]. It releases the shard, so that another process need not wait
// for the lease to expire.
func (e *shardEngine) Close() error {
	e.close.Do(func() {
		close(e.closed)
		defer time.AfterFunc(closeTime, e.endReads).Stop()
		e.cancel()
		if e.writer != nil {
			e.writer.close()
		}
		e.tasks.Wait()
		for range cap(e.slots) { // Wait for the reads in progress.
			e.slots <- struct{}{}
		}
		e.pool.leave(e.shard)
		e.endReads()
	})
	return nil
}

// Shared returns true, which makes savepoint.Open set savepoint.Options.Shared.
func (s *shared) Shared() bool { return true }

// Listen implements [engine.Listener]. It calls the function heard with the key of each machine
// that another process writes to, until ctx is done or the engine is closed. An empty key means
// that any machine may have changed.
func (s *shared) Listen(ctx context.Context, heard func(machine string)) error {
	return s.listen(ctx, heard)
}

// Held implements [engine.Owner]. It returns nil while this process is certain to own the shard.
// The error matches [engine.ErrUnavailable] while the lease cannot be renewed, and [engine.ErrLost]
// once ownership is permanently lost.
func (o *Owned) Held() error { return o.writer.lease.held() }

// Lost implements [engine.Owner]. It returns a channel that is closed when this engine has
// permanently lost ownership.
func (o *Owned) Lost() <-chan struct{} { return o.writer.lease.lost }
