package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The limits on the number and the total size of the records in one page of a LogPages.
var (
	eventsPage  = threshold.New("savepoint.eventsPage", 512, 1)
	eventsBytes = threshold.New("savepoint.eventsBytes", 256<<10, 64)
)

// LogPages reads a machine's records for iterators such as Store.Events, page by page, forward or
// backward. It accounts for every seq after the base of the log, either as a record or as part of a
// gap. If a compaction removes records that it has yet to read, it ends with ErrCompacted.
type LogPages struct {
	StoredLog
	db       *DB
	want     EventRange
	upcaster Upcaster
	// Check, if not nil, is called with the error of each page before its entries are delivered. If
	// it returns an error, reading stops.
	Check func(error) error

	started    bool        // a page has been delivered
	boundsSet  bool        // the fields below are set
	Version    LogVersion  // the log's version when the latest page was read
	ParsedHead record.Head // its base is raised when a compaction is seen
	damage     error       // the head is corrupt, so the latest seq is unknown
	low, Top   uint64      // every seq in (low, Top] must exist
	next       uint64      // the seq expected next, in the direction of reading
	returned   int         // the number of records returned, not counting gaps
	Previous   RecordTime  // of the record returned last; zero after a gap
}

// A RecordTime is the seq and the time of a record.
type RecordTime struct {
	seq  uint64
	time int64
}

// LogEntry is one item that LogPages returns: a record or, if Gap is not nil, a range of records
// that are unreadable or were discarded.
type LogEntry struct {
	Seq, Pos      uint64
	Envelope      record.Envelope
	sincePrevious time.Duration
	Gap           *savepoint.GapError
}

// PagesOf returns a reader for a range of a machine's records. It reads nothing yet.
func (db *DB) PagesOf(k *Kind, id string, want EventRange) *LogPages {
	return &LogPages{StoredLog: db.LogOf(k, id), db: db, want: want, upcaster: Upcaster{Kind: k, ID: id}}
}

// KnownBase returns the seq after which the log began when the latest page was read, or 0 if the
// head is missing or corrupt.
func (p *LogPages) KnownBase() uint64 {
	if !p.boundsSet || p.damage != nil {
		return 0
	}
	return p.ParsedHead.Base
}

// Start returns the seq after which the reading begins: EventRange.After, or the base of the log if
// that is later. It is valid once a page has been read.
func (p *LogPages) Start() uint64 { return p.want.After }

// Each calls fn for each entry, and returns the first error. fn may call the database. It may keep
// a copy of the entry, but not the pointer.
func (p *LogPages) Each(ctx context.Context, fn func(*LogEntry) error) error {
	var page []LogEntry
	for {
		var more bool
		err := RetryRewritten(ctx, func() (err error) {
			page, more, err = p.page(ctx, page)
			return err
		})
		if p.Check != nil {
			if err := p.Check(err); err != nil {
				return err
			}
		}
		for i := range page {
			if err := fn(&page[i]); err != nil {
				return err
			}
		}
		if err != nil || !more {
			return WrapEngineError(p.Kind, p.ID, err)
		}
		p.started = true
	}
}

// page returns the next entries, in the array of buf if they fit. more reports whether there may be
// further ones.
func (p *LogPages) page(ctx context.Context, buf []LogEntry) (out []LogEntry, more bool, err error) {
	if p.db.Closed.Load() {
		return nil, false, savepoint.ErrClosed
	}
	if !p.boundsSet {
		if err := p.begin(ctx); err != nil {
			return nil, false, err
		}
	}
	if p.Full() || p.Top <= p.want.After {
		return nil, false, nil
	}
	want := machinelog.Records(p.next-1, p.Top)
	if p.want.Newest {
		want = machinelog.Records(p.want.After, p.next).Backward(true)
	}
	if !p.want.GivenUp {
		want = want.Gaps(p.ParsedHead.Gaps)
	}
	most := eventsPage
	if p.want.Limit > 0 {
		most = min(most, p.want.Limit-p.returned)
	}
	clear(buf)
	out = slices.Grow(buf[:0], int(min(uint64(most), p.Top-p.want.After)))
	var n, size int // of the records on this page
	predecessorUnread := p.Previous.seq == 0
	// The position is restored if the page has to be read again.
	next, previous, returned := p.next, p.Previous, p.returned
	rewind := func() error {
		p.next, p.Previous, p.returned = next, previous, returned
		return ErrRewritten
	}
	want = want.Limit(eventsPage + 1).Complete().DespiteHead()
	head, err := p.Walk(ctx, want, func(e *machinelog.Entry) error {
		if n >= eventsPage || size >= eventsBytes || p.Full() {
			more = !p.Full()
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
	case errors.Is(err, engine.ErrChanged):
		// Without a head, nothing tells which log the entries are from.
		return nil, false, rewind()
	case err != nil || head.Err != nil || p.damage != nil:
	case head.Number != p.Version.Number:
		return nil, false, ErrPurged
	case h.Parse(head.Bytes, p.Key) == nil:
		p.Version = LogVersionOf(&head, &h)
		p.ParsedHead.Base = max(p.ParsedHead.Base, h.Base)
		out, err = p.cutCompacted(out, h.Base)
		if err != nil && !p.started { // The reading can still begin at the new base.
			p.boundsSet = false
			return nil, false, rewind()
		}
	}
	if err == nil && !more && !p.Full() {
		err = p.damage
	}
	oldestLacksPredecessor := predecessorUnread || p.want.Newest
	if (err == nil || errors.Is(err, savepoint.ErrCompacted)) && len(out) > 0 && oldestLacksPredecessor {
		p.setOldestInterval(ctx, out)
	}
	return out, more, err
}

// begin reads the head and sets the bounds.
func (p *LogPages) begin(ctx context.Context) error {
	head, err := p.Head(ctx)
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		return err
	}
	if err == nil {
		if head.Number == 0 {
			return NotFoundError(NewMachine(p.Kind, p.ID))
		}
		err = p.ParsedHead.Parse(head.Bytes, p.Key)
	}
	// If the base is before the head, there are records from an earlier strategy.
	if err == nil && !savepoint.KeepsEvents(p.Kind.Strategy) && p.ParsedHead.Base == head.Seq {
		return fmt.Errorf("%w: a kind with strategy %s keeps no records",
			savepoint.ErrUnsupported, p.Kind.Strategy)
	}
	p.boundsSet = true
	p.Version = LogVersionOf(&head, &p.ParsedHead)
	p.Top = p.want.To
	if p.Top == 0 {
		p.Top = engine.All
	}
	if err == nil {
		p.Top = min(p.Top, head.Seq)
	} else {
		p.damage = &savepoint.CorruptError{
			Kind: p.Kind.Name,
			ID:   p.ID,
			Part: "head",
			Seq:  head.Seq,
			Why:  err,
		}
		p.ParsedHead.Base = engine.All // No record is known to be missing.
	}
	if p.damage == nil { // A write under SnapshotOnly moves the base and leaves earlier records stored.
		p.want.After = max(p.want.After, p.ParsedHead.Base)
	}
	p.low = max(p.want.After, p.ParsedHead.Base)
	p.next = p.want.After + 1
	if p.want.Newest {
		p.next = p.Top
	}
	return nil
}

// Full reports whether p has returned as many records as EventRange.Limit allows.
func (p *LogPages) Full() bool { return p.want.Limit > 0 && p.returned >= p.want.Limit }

// add converts an entry of the log to a record or a gap, appends it to out, and advances p past it.
func (p *LogPages) add(out []LogEntry, it *machinelog.Entry) []LogEntry {
	from, last := it.Seq, min(it.Last, p.Top)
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
		gap, _ := p.ParsedHead.Gaps.At(from)
		return p.addGap(out, gap.From, gap.To, nil)
	}
	if it.Err != nil {
		return p.addGap(out, from, last, it.Err)
	}
	e := LogEntry{Seq: it.Seq, Pos: it.Pos, Envelope: it.KeepRecord()}
	if p.want.Newest {
		if len(out) > 0 {
			later := &out[len(out)-1]
			if later.Gap == nil && later.Seq == it.Seq+1 {
				later.sincePrevious = MicrosBetween(e.Envelope.Time, later.Envelope.Time)
			}
		}
	} else if p.Previous.seq != 0 && p.Previous.seq+1 == it.Seq {
		e.sincePrevious = MicrosBetween(p.Previous.time, e.Envelope.Time)
	}
	p.Previous = RecordTime{e.Seq, e.Envelope.Time}
	p.returned++
	return append(out, e)
}

// addGap appends a gap, unless it is already present. Adjacent ranges of corrupt records are merged
// into one gap. A nil why means that a recovery left the gap.
func (p *LogPages) addGap(out []LogEntry, from, to uint64, why error) []LogEntry {
	p.Previous = RecordTime{}
	from, to = max(from, p.want.After+1), min(to, p.Top)
	if n := len(out); n > 0 && out[n-1].Gap != nil {
		g := out[n-1].Gap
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
	return append(out, LogEntry{Seq: from, Gap: &savepoint.GapError{From: from, To: to, Why: why}})
}

// cutCompacted ends a page at the first record that a compaction has removed since the reading
// began, which looks as if it were missing. base is the base of the log when the page was read.
func (p *LogPages) cutCompacted(page []LogEntry, base uint64) ([]LogEntry, error) {
	for i, e := range page {
		if e.Gap != nil && e.Gap.Why != nil && e.Gap.From <= base {
			if p.want.Newest && e.Gap.To > base { // Its later part is corrupt.
				page[i].Seq, e.Gap.From = base+1, base+1
				i++
			}
			return page[:i], fmt.Errorf("%w: the records up to %d were removed while the log was being read",
				savepoint.ErrCompacted, base)
		}
	}
	return page, nil
}

// setOldestInterval sets sincePrevious for the oldest record of a page, whose predecessor is
// on another page or outside the range.
func (p *LogPages) setOldestInterval(ctx context.Context, page []LogEntry) {
	e := &page[0]
	if p.want.Newest {
		e = &page[len(page)-1]
	}
	if e.Gap == nil {
		e.sincePrevious = p.db.SincePrevious(ctx, p.Key, e.Seq, e.Envelope.Time)
	}
}

// SincePrevious returns the time between record seq, which was written at the time at, and the
// record before it. It returns 0 if that record does not exist or is unreadable.
func (db *DB) SincePrevious(ctx context.Context, key string, seq uint64, at int64) time.Duration {
	if seq < 2 {
		return 0
	}
	env, pos, err := db.LogAt(key).Record(ctx, seq-1)
	switch {
	case err != nil:
		return 0
	case pos != 0:
		return MicrosBetween(env.Time, at)
	}
	base, err := db.LogAt(key).Snapshot(ctx, seq-1) // The log may start right after it.
	if err != nil || base == nil {
		return 0
	}
	return MicrosBetween(base.Updated, at)
}

// MicrosBetween returns the duration between two stored times, or 0 if the clock was set back.
func MicrosBetween(from, to int64) time.Duration {
	return max(0, time.Duration(to-from)*time.Microsecond)
}

// StopUnless returns engine.Stop, which ends a walk, unless more is true.
func StopUnless(more bool) error {
	if more {
		return nil
	}
	return engine.Stop
}
