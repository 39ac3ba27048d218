package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The limits on the number and the total size of the records in one page of a logPages.
var (
	eventsPage  = threshold.New("savepoint.eventsPage", 512, 1)
	eventsBytes = threshold.New("savepoint.eventsBytes", 256<<10, 64)
)

// logPages reads a machine's records for iterators such as Store.Events, page by page, forward or
// backward. It accounts for every seq after the base of the log, either as a record or as part of a
// gap.
type logPages struct {
	storedLog
	db       *DB
	want     EventRange
	upcaster upcaster
	asked    *bridge.Stored // the caller's request for stored data; nil if there is none
	// check, if not nil, is called with the error of each page before its entries are delivered. If
	// it returns an error, reading stops.
	check func(error) error

	boundsSet bool        // the fields below are set
	version   logVersion  // the log's version when the latest page was read
	head      record.Head // its base is raised when a compaction is seen
	damage    error       // the head is corrupt, so the latest seq is unknown
	low, top  uint64      // every seq in (low, top] must exist
	next      uint64      // the seq expected next, in the direction of reading
	returned  int         // the number of records returned, not counting gaps
	previous  *logEntry   // the record returned last; nil after a gap
}

// logEntry is one item that logPages returns: a record or, if gap is not nil, a range of records
// that are unreadable or were discarded.
type logEntry struct {
	seq, pos      uint64
	env           record.Envelope
	sincePrevious time.Duration
	gap           *GapError
}

func (db *DB) pagesOf(k *kind, id string, want EventRange) *logPages {
	return &logPages{storedLog: db.logOf(k, id), db: db, want: want, upcaster: upcaster{kind: k, id: id}}
}

// each calls fn for each entry, and returns the first error. fn may call the database.
func (p *logPages) each(ctx context.Context, fn func(*logEntry) error) error {
	for {
		var page []logEntry
		var more bool
		err := retryRewritten(ctx, func() (err error) {
			page, more, err = p.page(ctx)
			return err
		})
		if p.check != nil {
			if err := p.check(err); err != nil {
				return err
			}
		}
		for i := range page {
			if err := fn(&page[i]); err != nil {
				return err
			}
		}
		if err != nil || !more {
			return wrapEngineError(p.kind, p.id, err)
		}
	}
}

// stopUnless returns engine.Stop, which ends a walk, unless more is true.
func stopUnless(more bool) error {
	if more {
		return nil
	}
	return engine.Stop
}

// page returns the next entries. more reports whether there may be further ones.
func (p *logPages) page(ctx context.Context) (out []logEntry, more bool, err error) {
	if p.db.closed.Load() {
		return nil, false, ErrClosed
	}
	if !p.boundsSet {
		if err := p.begin(ctx); err != nil {
			return nil, false, err
		}
	}
	if p.full() || p.top <= p.want.After {
		return nil, false, nil
	}
	want := machinelog.Records(p.next-1, p.top)
	if p.want.Newest {
		want = machinelog.Records(p.want.After, p.next).Backward(true)
	}
	if !p.want.GivenUp {
		want = want.Gaps(p.head.Gaps)
	}
	var n, size int // of the records on this page
	predecessorUnread := p.previous == nil
	// The position is restored if the page has to be read again.
	next := p.next
	previous := p.previous
	returned := p.returned
	head, err := p.Walk(ctx, want.Limit(eventsPage+1).Complete().DespiteHead(), func(e *machinelog.Entry) error {
		if n >= eventsPage || size >= eventsBytes || p.full() {
			more = !p.full()
			return engine.Stop
		}
		size += len(e.Bytes)
		if !e.Missing() {
			n++
		}
		out = p.add(out, e)
		return nil
	})
	var h record.Head
	switch {
	case errors.Is(err, engine.ErrChanged): // Without a head, nothing tells which log the entries are from.
		p.next = next
		p.previous = previous
		p.returned = returned
		return nil, false, errRewritten
	case err != nil || head.Err != nil || p.damage != nil:
	case head.Number != p.version.number:
		return nil, false, errPurged
	case h.Parse(head.Bytes, p.Key) == nil:
		p.version = versionOf(&head, &h)
		out = p.dropCompacted(h.Base, out)
	}
	if err == nil && !more && !p.full() {
		err = p.damage
	}
	oldestLacksPredecessor := predecessorUnread || p.want.Newest
	if err == nil && len(out) > 0 && oldestLacksPredecessor {
		p.setOldestInterval(ctx, out)
	}
	return out, more, err
}

// begin reads the head and sets the bounds.
func (p *logPages) begin(ctx context.Context) error {
	head, err := p.Head(ctx)
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		return err
	}
	if err == nil {
		if head.Number == 0 {
			return notFoundError(newMachine(p.kind, p.id))
		}
		err = p.head.Parse(head.Bytes, p.Key)
	}
	if err == nil && !p.kind.strategy.keepsEvents() && p.head.Base == head.Seq { // Otherwise there are records from an earlier strategy.
		return fmt.Errorf("%w: a kind with strategy %s keeps no records", ErrUnsupported, p.kind.strategy)
	}
	p.boundsSet = true
	p.version = versionOf(&head, &p.head)
	p.top = p.want.To
	if p.top == 0 {
		p.top = engine.All
	}
	if err == nil {
		p.top = min(p.top, head.Seq)
	} else {
		p.damage = &CorruptError{Kind: p.kind.name, ID: p.id, Part: "head", Seq: head.Seq, Why: err}
		p.head.Base = engine.All // No record is known to be missing.
	}
	if p.damage == nil { // A write under SnapshotOnly moves the base and leaves earlier records stored.
		p.want.After = max(p.want.After, p.head.Base)
	}
	p.low = max(p.want.After, p.head.Base)
	p.next = p.want.After + 1
	if p.want.Newest {
		p.next = p.top
	}
	return nil
}

// full reports whether p has returned as many records as EventRange.Limit allows.
func (p *logPages) full() bool { return p.want.Limit > 0 && p.returned >= p.want.Limit }

// add converts an entry of the log to a record or a gap, appends it to out, and advances p past it.
func (p *logPages) add(out []logEntry, it *machinelog.Entry) []logEntry {
	from, last := it.Seq, min(it.Last, p.top)
	p.next = last + 1
	if p.want.Newest {
		p.next = from - 1
	}
	if it.Missing() {
		from = max(from, p.low+1)
		if from > last { // They are before the base.
			return out
		}
	}
	if it.GivenUp {
		gap, _ := p.head.Gaps.At(from)
		return p.addGap(out, gap.From, gap.To, nil)
	}
	if it.Err != nil {
		return p.addGap(out, from, last, it.Err)
	}
	e := logEntry{seq: it.Seq, pos: it.Pos, env: it.KeepRecord()}
	if p.want.Newest {
		if len(out) > 0 {
			later := &out[len(out)-1]
			if later.gap == nil && later.seq == it.Seq+1 {
				later.sincePrevious = microsBetween(e.env.Time, later.env.Time)
			}
		}
	} else if p.previous != nil && p.previous.seq+1 == it.Seq {
		e.sincePrevious = microsBetween(p.previous.env.Time, e.env.Time)
	}
	p.previous = &logEntry{seq: e.seq, env: record.Envelope{Time: e.env.Time}}
	p.returned++
	return append(out, e)
}

// addGap appends a gap, unless it is already present. Adjacent ranges of corrupt records are merged
// into one gap. A nil why means that a recovery left the gap.
func (p *logPages) addGap(out []logEntry, from, to uint64, why error) []logEntry {
	p.previous = nil
	from, to = max(from, p.want.After+1), min(to, p.top)
	if n := len(out); n > 0 && out[n-1].gap != nil {
		g := out[n-1].gap
		bothFromRecovery := why == nil && g.Why == nil
		if bothFromRecovery && g.From == from && g.To == to {
			return out
		}
		bothCorrupt := why != nil && g.Why != nil
		adjacent := g.To+1 == from || to+1 == g.From
		if bothCorrupt && adjacent {
			g.From, g.To = min(g.From, from), max(g.To, to)
			return out
		}
	}
	return append(out, logEntry{seq: from, gap: &GapError{From: from, To: to, Why: why}})
}

// isMissing reports whether an entry is a gap of records that should exist but do not.
func isMissing(e logEntry) bool { return e.gap != nil && e.gap.Why == machinelog.ErrMissing }

// dropCompacted corrects a page that was read during a compaction. Records that were compacted
// since the reading began look as if they were missing, so it removes them from the page's gaps.
// base is the base of the log at the time the page was read.
func (p *logPages) dropCompacted(base uint64, out []logEntry) []logEntry {
	if base <= p.head.Base {
		return out
	}
	p.head.Base = base
	p.low = max(p.low, base)
	return slices.DeleteFunc(out, func(e logEntry) bool {
		if !isMissing(e) || e.gap.From > base {
			return false
		}
		e.gap.From = base + 1 // This updates the entry, as gap is a pointer.
		return e.gap.From > e.gap.To
	})
}

// setOldestInterval sets sincePrevious for the oldest record of a page, whose predecessor is
// on another page or outside the range.
func (p *logPages) setOldestInterval(ctx context.Context, page []logEntry) {
	e := &page[0]
	if p.want.Newest {
		e = &page[len(page)-1]
	}
	if e.gap == nil {
		e.sincePrevious = p.db.sincePrevious(ctx, p.Key, e.seq, e.env.Time)
	}
}

// sincePrevious returns the time between record seq, which was written at the time at, and the
// record before it. It returns 0 if that record does not exist or is unreadable.
func (db *DB) sincePrevious(ctx context.Context, key string, seq uint64, at int64) time.Duration {
	if seq < 2 {
		return 0
	}
	env, pos, err := db.logAt(key).Record(ctx, seq-1)
	switch {
	case err != nil:
		return 0
	case pos != 0:
		return microsBetween(env.Time, at)
	}
	base, err := db.logAt(key).Snapshot(ctx, seq-1) // The log may start right after it.
	if err != nil || base == nil {
		return 0
	}
	return microsBetween(base.Updated, at)
}

// microsBetween returns the duration between two stored times, or 0 if the clock was set back.
func microsBetween(from, to int64) time.Duration {
	return max(0, time.Duration(to-from)*time.Microsecond)
}
