package savepoint

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/notify"
)

// Watch yields a machine's stored records, starting at seq after+1. It then yields each new record
// as it becomes durable, until the loop ends. Records, and gaps in the log, are reported as in
// [Store.Events]. If the machine does not exist yet, Watch waits for it. To follow a machine from
// now on, Load it and watch from its Seq. No lock is held while the loop body runs.
//
// Unless you break out of the loop, it ends with one of these errors:
//
//   - the cause of ctx, when ctx is done
//   - ErrClosed, when the database is closed
//   - ErrStopped, when writing has stopped
//   - ErrNotFound, when the machine is purged
//   - ErrCompacted, when records that you have not seen were removed from the log; Load the machine
//     and watch from its Seq
//   - ErrUnsupported, under SnapshotOnly, which stores no records
//
// A record with seq <= after is never yielded, even if it is new. This matters if you keep the last
// seq that you saw outside the database. Once a backup has been restored, the machine may be at a
// lower seq, and you would miss its next records. So Load the machine first, and if its Seq is
// lower than the one you kept, watch from its Seq instead.
func (s *Store[S]) Watch(ctx context.Context, id string, after uint64) iter.Seq2[Record[S], error] {
	id = strings.Clone(id)
	return func(yield func(Record[S], error) bool) {
		give := func(rec AnyRecord, err error) bool { return yield(recordOf[S](rec), err) }
		if err := s.db.watch(ctx, s.kind, id, after, give); !errors.Is(err, engine.Stop) {
			yield(Record[S]{}, outwardf("watch %s %.60q from %d: %w", s.kind.name, id, after, wrapEngineError(s.kind, id, err)))
		}
	}
}

func (db *DB) watch(ctx context.Context, k *kind, id string, after uint64, yield func(AnyRecord, error) bool) error {
	if err := checkID(id); err != nil {
		return err
	}
	if !k.strategy.keepsEvents() {
		return fmt.Errorf("%w: a kind with strategy %s keeps no records", ErrUnsupported, k.strategy)
	}
	w := watcher{db: db, kind: k, machine: newMachine(k, id), after: after}
	for {
		if err := db.outlast(ctx, func() error { return w.next(ctx, yield) }); err != nil {
			return err
		}
	}
}

// watcher is the state of one Watch.
type watcher struct {
	db       *DB
	kind     *kind
	machine  *machine
	number   uint64    // the engine's number of the machine; 0 until it exists
	after    uint64    // the next read starts after this seq
	previous *logEntry // the record returned last; nil after a gap
	waited   bool
}

// next yields the records that are stored, or waits if there are none.
func (w *watcher) next(ctx context.Context, yield func(AnyRecord, error) bool) error {
	db := w.db
	if db.closed.Load() {
		return ErrClosed
	}
	sub := db.notifier.Subscribe(w.machine.key)
	defer db.notifier.Unsubscribe(w.machine.key, sub)
	stopped := db.committer.stopped.Load() // Load this before the read, which then returns everything that is durable.
	seen, err := w.read(ctx, yield)
	if err == nil && !seen {
		err = db.waitForCommit(ctx, sub, stopped, &w.waited)
	}
	return err
}

// read yields the records that are stored, and reports whether there were any.
func (w *watcher) read(ctx context.Context, yield func(AnyRecord, error) bool) (seen bool, err error) {
	log := w.db.pagesOf(w.kind, w.machine.id, EventRange{After: w.after})
	log.previous = w.previous
	log.check = func(err error) error {
		switch {
		case w.number != 0 && log.version.number != w.number && (err == nil || errors.Is(err, ErrNotFound)):
			return errPurged
		case log.version.number != 0 && log.damage == nil && w.after < log.head.Base:
			return log.compacted(ctx, log.head.Base)
		}
		return nil
	}
	err = log.records(ctx, (*logPages).entry, func(rec AnyRecord, err error) bool {
		seen = true
		w.number, w.after, w.previous = log.version.number, max(w.after, rec.Seq), log.previous // in case the next page fails
		return yield(rec, err)
	})
	if w.number == 0 && log.version.number == 0 && errors.Is(err, ErrNotFound) {
		return false, nil
	}
	if err == nil {
		w.number, w.after, w.previous = log.version.number, max(w.after, log.top), log.previous
	}
	return seen, err
}

// waitForCommit waits until the subscription is signaled. It returns an error if no further signal
// is possible. stopped is the error that made the database stop accepting writes, or nil.
// waitForCommit sets *waited, so that the check for a call from inside a callback runs only on a
// reader's first wait.
func (db *DB) waitForCommit(ctx context.Context, sub *notify.Subscription, stopped *error, waited *bool) error {
	if stopped != nil {
		return fmt.Errorf("%w: %w", ErrStopped, *stopped)
	}
	if !*waited { // Inside a callback, waiting would hold a machine's lock until the next write.
		if err := db.callbacks.Check(); err != nil {
			return err
		}
		*waited = true
	}
	select {
	case <-sub.Signal:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-db.background.Done():
		return ErrClosed
	}
}
