package project

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/outdated"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/project/internal/fault"
)

// failure records the recent failures of the handler, which determine how Run retries the records.
type failure struct {
	batchEnd uint64 // a batch that ended here failed transiently, and is retried as it was
	singly   uint64 // records up to here are delivered one at a time
	pos      uint64 // of the last record that failed on its own
	tries    int    // how often that record failed
	err      error  // its last error
}

// handle processes one page of the feed. It passes the records to the handler in batches, or to
// Options.Aside if they cannot be processed, and advances the position after each batch.
func (r *run) handle(ctx context.Context, p page) error {
	if len(p.Items) > 0 {
		r.busy()
	}
	if r.unsaved+len(p.Items) > r.Batch { // A crash must not repeat more than Batch records.
		if err := r.save(ctx); err != nil {
			return err
		}
	}
	for items := p.Items; len(items) > 0; {
		n, records := r.nextBatch(items)
		if n == 0 {
			r.nextSave = time.Time{} // A report of a skipped record should not be repeated.
		}
		var err error
		switch {
		case n == 0 && items[0].Record.Pos > r.offered && r.mayYield(&items[0]):
			r.offered, err = p.UpTo, describe(&items[0].Record.Meta, outdated.Err)
		case n == 0:
			n, err = 1, r.reject(ctx, &items[0])
		case len(records) > 0:
			err = r.deliver(ctx, records)
		}
		if err == nil {
			err = r.advance(ctx, items[:n])
		}
		if err != nil {
			return err
		}
		items = items[n:]
	}
	r.read = p.UpTo
	r.progressed()
	if !p.More {
		r.source.Report(func(s *projection.Status) { s.BusySince = time.Time{} })
	}
	return nil
}

// mayYield reports whether another process may be able to deliver an item that this one would skip.
// There may be no such process, so the projection is offered to the others only once.
func (r *run) mayYield(it *item) bool {
	newKind := it.State == projection.Unregistered && !r.absent[it.Record.Kind] && len(r.source.Kinds()) > 0
	return r.source.Shared() && !r.overtime && (newKind || errors.Is(it.Err, savepoint.ErrNewer))
}

// nextBatch returns the records for the next call of the handler, taken from the start of items. n
// is the number of items consumed, including the ones that the projection ignores. n is 0 if the
// first item cannot be delivered.
func (r *run) nextBatch(items []item) (n int, records []savepoint.AnyRecord) {
	f := &r.failure
	for ; n < len(items); n++ {
		it := &items[n]
		if !r.reads(it.Record.Kind) || r.alreadyReported(it) {
			continue
		}
		pos := it.Record.Pos
		usable := it.State == projection.Decoded || (it.State == projection.Unregistered && r.takesDocuments())
		if !usable || (pos == f.pos && f.tries >= r.Tries) {
			break
		}
		records = append(records, it.Record)
		if pos <= f.singly || pos == f.batchEnd {
			return n + 1, records
		}
	}
	return n, records
}

// reads reports whether the projection receives the records of a kind. It returns true for "",
// which is the kind of a corrupt record whose real kind is unknown.
func (r *run) reads(kind string) bool {
	return len(r.Kinds) == 0 || kind == "" || slices.Contains(r.Kinds, kind)
}

// deliver calls the handler once. After a failure, it decides how the records are retried.
func (r *run) deliver(ctx context.Context, records []savepoint.AnyRecord) error {
	if err := r.mayDeliver(ctx); err != nil {
		return err
	}
	f, n, last := &r.failure, len(records), records[len(records)-1].Meta // fn may change records
	err := r.call(ctx, records)
	switch {
	case err == nil, ctx.Err() != nil, r.overtime, fault.Fatal(err):
		return err
	case fault.Transient(err):
		f.batchEnd = last.Pos
		if errors.Is(err, context.DeadlineExceeded) { // the batch may be too large
			f.singly = max(f.singly, last.Pos)
		}
		return err
	case n > 1:
		r.Logger.Warn("a projection's handler failed on a batch; retrying its records one at a time", "records", n, "error", err)
		f.singly = last.Pos
		return errReread
	}
	if f.pos != last.Pos {
		f.pos, f.tries = last.Pos, 0
	}
	f.singly, f.err = max(f.singly, last.Pos), err
	f.tries++
	if f.tries >= r.Tries {
		return errReread
	}
	return retryable{describe(&last, err)}
}

func (r *run) call(ctx context.Context, records []savepoint.AnyRecord) (err error) {
	defer values.Guard("the handler of project.Run", &err)
	return r.fn(ctx, records)
}

// reject deals with an item that cannot be passed to the handler, usually by passing it to
// Options.Aside. If reject returns nil, the projection skips the item.
func (r *run) reject(ctx context.Context, it *item) error {
	why := it.Err
	switch it.State {
	case projection.Compacted:
		return r.reportCompacted(ctx, it.Record)
	case projection.Purged:
		return r.reportPurged(ctx, it)
	case projection.RolledBack:
		if r.Aside == nil { // Stopping would not help, because this release can never decode it.
			r.countLoss("a projection has skipped a record that this release cannot decode, so its results omit it; set Options.Aside to receive such records", describe(&it.Record.Meta, why))
			return nil
		}
	case projection.Unreadable:
		if fault.Transient(why) || fault.Fatal(why) { // such as a key store that is unreachable
			return why
		}
	case projection.Unregistered:
		if !r.takesDocuments() {
			why = r.awaitKind(ctx, it.Record.Kind)
			if !errors.Is(why, errUnregistered) {
				return why
			}
			break
		}
		fallthrough
	case projection.Decoded:
		why = r.failure.err
	}
	if err := r.setAside(ctx, it.Record, why); err != nil && !errors.Is(err, fault.ErrLogged) {
		return err
	}
	r.Logger.Warn("a projection has set a record aside and continues: Options.Aside has accepted the error", "error", describe(&it.Record.Meta, why))
	r.source.Report(func(s *projection.Status) { s.SetAside++ })
	return nil
}

// setAside passes a record that cannot be processed to Options.Aside, with the reason why. If Aside
// is nil, setAside returns that reason as its error.
func (r *run) setAside(ctx context.Context, record savepoint.AnyRecord, why error) (err error) {
	if r.Aside == nil {
		return describe(&record.Meta, why)
	}
	if err := r.mayDeliver(ctx); err != nil {
		return err
	}
	defer values.Guard("Options.Aside", &err)
	return r.Aside(record, why)
}

// describe prefixes err with the seq, machine and position of the record m. It returns err
// unchanged if m has no position.
func describe(m *savepoint.Meta, err error) error {
	if m.Pos == 0 {
		return err
	}
	return fmt.Errorf("record %d of %s %q, at position %d: %w", m.Seq, m.Kind, m.ID, m.Pos, err)
}
