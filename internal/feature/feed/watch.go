package feed

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Watch implements Store.Watch of the root package. It yields a machine's records whose
// seqs are greater than after, and waits for more until yield returns false or a read fails.
func Watch(ctx context.Context, db *core.DB, k *core.Kind, id string, after uint64, yield func(savepoint.AnyRecord, error) bool) {
	if err := watch(ctx, db, k, id, after, yield); !errors.Is(err, engine.Stop) {
		err = core.WrapEngineError(k, id, err)
		yield(savepoint.AnyRecord{}, savepoint.Outwardf("watch %s %.60q from %d: %w", k.Name, id, after, err))
	}
}

// watch yields records until an error occurs. It returns engine.Stop if the caller leaves its loop.
func watch(ctx context.Context, db *core.DB, k *core.Kind, id string, after uint64, yield func(savepoint.AnyRecord, error) bool) error {
	if err := core.CheckID(id); err != nil {
		return err
	}
	if !savepoint.KeepsEvents(k.Strategy) {
		return fmt.Errorf("%w: a kind with strategy %s keeps no records", savepoint.ErrUnsupported, k.Strategy)
	}
	w := watcher{db: db, kind: k, machine: core.NewMachine(k, id), after: after}
	for {
		if err := db.HideEngineTimeout(ctx, func() error { return w.next(ctx, yield) }); err != nil {
			return err
		}
	}
}

// watcher is the state of one Watch.
type watcher struct {
	db       *core.DB
	kind     *core.Kind
	machine  *core.Machine
	number   uint64          // the engine's number of the machine; 0 until it exists
	after    uint64          // the next read starts after this seq
	previous core.RecordTime // of the record returned last; zero after a gap
	waited   bool
}

// next yields the records that are stored, or waits if there are none.
func (w *watcher) next(ctx context.Context, yield func(savepoint.AnyRecord, error) bool) error {
	db := w.db
	if db.Closed.Load() {
		return savepoint.ErrClosed
	}
	sub := db.Notifier.Subscribe(w.machine.Key)
	defer db.Notifier.Unsubscribe(w.machine.Key, sub)
	stopped := db.Stopped() // Check this before the read, which then returns everything that is durable.
	seen, err := w.read(ctx, yield)
	if err == nil && !seen {
		err = waitForCommit(ctx, db, sub, stopped, &w.waited)
	}
	return err
}

// read yields the records that are stored, and reports whether there were any.
func (w *watcher) read(ctx context.Context, yield func(savepoint.AnyRecord, error) bool) (seen bool, err error) {
	log := w.db.PagesOf(w.kind, w.machine.ID, core.EventRange{After: w.after})
	log.Previous = w.previous
	log.Check = func(err error) error {
		otherMachine := w.number != 0 && log.Version.Number != w.number
		headKnown := err == nil || errors.Is(err, savepoint.ErrNotFound)
		switch {
		case otherMachine && headKnown:
			return core.ErrPurged
		case log.Version.Number != 0 && w.after < log.KnownBase():
			return archiving.CompactedError(ctx, log.StoredLog, log.ParsedHead.Base)
		}
		return nil
	}
	err = log.Records(ctx, (*core.LogPages).Entry, func(rec savepoint.AnyRecord, err error) bool {
		seen = true
		// Remember the place, in case the next page fails.
		w.number = log.Version.Number
		w.after = max(w.after, rec.Seq)
		w.previous = log.Previous
		return yield(rec, err)
	})
	if w.number == 0 && log.Version.Number == 0 && errors.Is(err, savepoint.ErrNotFound) {
		return false, nil
	}
	if err == nil {
		w.number = log.Version.Number
		w.after = max(w.after, log.Top)
		w.previous = log.Previous
	}
	return seen, err
}
