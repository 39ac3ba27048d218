// Package machinelog reads the log of one machine, that is, its snapshots and records, from an
// engine or a [Copy]. All operations read logs through this package, so they agree on these rules:
//
//   - Snapshots come before records. Both are ordered by seq, ascending or descending.
//   - An entry is either parsed or has an Err, which means that the engine found corruption, the
//     bytes cannot be parsed, or a snapshot is stored under the wrong key. Corruption never ends a
//     walk; the caller decides what to do.
//   - In a complete range, every seq is covered by an entry. Missing records are reported as an
//     entry with [ErrMissing].
//   - A corrupt head is an error, unless the range uses [Range.DespiteHead].
//
// The package knows nothing about kinds and never calls application code.
package machinelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ErrMissing is the Err of an entry for records that should exist but do not.
var ErrMissing = errors.New("it is missing")

// Source provides the stored bytes of logs. Every engine is a Source.
type Source interface {
	Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error)
}

// Log is the log of the machine that has Key in Source.
type Log struct {
	Source Source
	Key    string
}

// Entry is a snapshot, a record, or a report that a snapshot or some records cannot be read. An
// Entry is valid only until the callback that receives it returns. The same applies to Bytes,
// Snapshot.State and Record.Payload.
type Entry struct {
	IsSnapshot bool
	Seq, Last  uint64 // Last equals Seq, unless several records are corrupt or missing
	Pos        uint64 // position of a record
	Bytes      []byte // nil if the engine has no intact bytes

	// Exactly one of these three is set, except that Range.Raw leaves Snapshot and Record nil.
	Snapshot *record.Snapshot
	Record   *record.Envelope
	Err      error

	GivenUp bool // Seq is in one of the range's gaps
}

// Missing reports whether the entry represents missing records.
func (e *Entry) Missing() bool { return e.Err == ErrMissing }

// Whole reports whether the entry is a record that holds a full state.
func (e *Entry) Whole() bool { return e.Record != nil && e.Record.Name == record.Replaced }

// Standalone reports whether the entry is a record at which a replay can start: it is Whole, or
// begins a chain of recorded states.
func (e *Entry) Standalone() bool { return e.Record != nil && e.Record.Standalone() }

// RecordedState returns the recorded state at the entry, given the one before it; see
// [record.Envelope.RecordedAfter]. It fails if the entry is unreadable.
func (e *Entry) RecordedState(before []byte) ([]byte, error) {
	switch {
	case e.Err != nil:
		return nil, e.Err
	case e.IsSnapshot:
		return e.Snapshot.RecordedState()
	}
	return e.Record.RecordedAfter(before)
}

// KeepSnapshot returns a copy of Snapshot that the caller may retain.
func (e *Entry) KeepSnapshot() *record.Snapshot {
	s := *e.Snapshot
	s.State = bytes.Clone(s.State)
	return &s
}

// KeepRecord returns a copy of Record that the caller may retain.
func (e *Entry) KeepRecord() record.Envelope {
	env := *e.Record
	env.Payload = bytes.Clone(env.Payload)
	env.Delta = bytes.Clone(env.Delta)
	return env
}

// Range selects entries. The zero Range selects none, so a walk returns only the head.
type Range struct {
	load                                    engine.LoadRange
	gaps                                    record.Gaps
	consecutive, complete, raw, despiteHead bool
}

// Records selects the records with after < seq <= to.
func Records(after, to uint64) Range {
	return Range{load: engine.LoadRange{Events: true, After: after, To: to}}
}

// Snapshots selects all snapshots up to record to.
func Snapshots(to uint64) Range {
	return Range{load: engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: to}}
}

// NewestSnapshot selects the latest snapshot up to record to, even if it is corrupt.
func NewestSnapshot(to uint64) Range {
	return Range{load: engine.LoadRange{Snapshot: engine.NewestSnapshot, SnapshotTo: to}}
}

// AndRecords adds to r the records with seq <= to. If r comes from NewestSnapshot, it adds only the
// records after that snapshot.
func (r Range) AndRecords(to uint64) Range { r.load.Events, r.load.To = true, to; return r }

// Backward reverses the order, to latest first, if on is true.
func (r Range) Backward(on bool) Range { r.load.Newest = on; return r }

// Limit ends the walk after n stored values.
func (r Range) Limit(n int) Range { r.load.Limit = n; return r }

// Consecutive makes the walk report holes in the log, as entries with ErrMissing. It reports only
// missing records that precede a stored record, so the log may end before the range does.
func (r Range) Consecutive() Range { r.consecutive = true; return r }

// Complete is like Consecutive, but also reports records that are missing at the end of the range,
// unless the range ends at engine.All.
func (r Range) Complete() Range { r.consecutive, r.complete = true, true; return r }

// Gaps tells the walk which records recoveries have discarded, so that it can set Entry.GivenUp. An
// entry for missing records then lies either entirely inside or entirely outside a gap.
func (r Range) Gaps(gaps record.Gaps) Range { r.gaps = gaps; return r }

// Raw makes the walk skip parsing, so that the entries have Bytes but no Snapshot or Record.
func (r Range) Raw() Range { r.raw = true; return r }

// DespiteHead makes Walk report a corrupt head in the head's Err field instead of failing.
func (r Range) DespiteHead() Range { r.despiteHead = true; return r }

// Head returns the stored head. Its Number is 0 if the machine does not exist.
func (l Log) Head(ctx context.Context) (engine.Head, error) {
	return l.Source.Load(ctx, l.Key, engine.LoadRange{}, nil)
}

// Walk calls fn for each entry of a range, and returns the head as of the same point in time. If fn
// returns an error, Walk stops and returns it; engine.Stop stops the walk without an error. fn must
// not call the engine, unless the log comes from [Log.Paged].
func (l Log) Walk(ctx context.Context, r Range, fn func(*Entry) error) (engine.Head, error) {
	w := walks.Get().(*walk)
	w.Range = r
	w.ctx = ctx
	w.key = l.Key
	w.fn = fn
	w.low, w.high = r.load.After, r.load.To
	head, err := l.Source.Load(ctx, l.Key, r.load, w.callback)
	if r.despiteHead && errors.Is(err, engine.ErrDamaged) && (w.ended == nil || errors.Is(w.ended, engine.Stop)) {
		head.Err, err = err, nil
	}
	if limited := r.load.Limit > 0 && w.items >= r.load.Limit; r.complete && err == nil && w.ended == nil && !limited {
		if err = w.missing(w.low, w.high); errors.Is(err, engine.Stop) {
			err = nil
		}
	}
	*w = walk{callback: w.callback}
	walks.Put(w)
	return head, err
}

// walk holds the state of one call to Walk.
type walk struct {
	Range
	ctx      context.Context
	key      string
	fn       func(*Entry) error
	callback func(engine.Item) error // created once, so that a walk does not allocate

	low, high uint64 // the records with low < seq <= high are still to come
	items     int
	ended     error // the error that the callback returned

	entry    Entry
	snapshot record.Snapshot
	envelope record.Envelope
}

var walks = sync.Pool{New: func() any {
	w := new(walk)
	w.callback = func(it engine.Item) error {
		err := w.take(&it)
		if err == nil {
			err = w.ctx.Err()
		}
		w.items++
		if err != nil {
			w.ended = err
		}
		return err
	}
	return w
}}

// take converts an item from the Source to an Entry, and passes it to w.fn. If the range is
// consecutive, it first reports any records that are missing since the previous item.
func (w *walk) take(it *engine.Item) (err error) {
	last, isSnapshot := max(it.Seq, it.Last), it.Part == engine.PartSnapshot
	switch {
	case !w.consecutive:
	case isSnapshot:
		if w.load.Snapshot == engine.NewestSnapshot {
			w.low = max(w.low, it.Seq)
		}
	case w.load.Newest:
		err = w.missing(last, w.high)
		w.high = min(w.high, max(it.Seq, 1)-1)
	default:
		if it.Seq > w.low+1 {
			err = w.missing(w.low, it.Seq-1)
		}
		w.low = max(w.low, last)
	}
	if err != nil {
		return err
	}
	e := &w.entry
	e.IsSnapshot = isSnapshot
	e.Seq = it.Seq
	e.Last = last
	e.Pos = it.Pos
	e.GivenUp = w.gaps.Has(it.Seq)
	e.Bytes = it.Bytes
	e.Err = it.Err
	e.Snapshot = nil
	e.Record = nil
	switch {
	case e.Err != nil:
		e.Bytes = nil
	case w.raw:
	case isSnapshot:
		e.Err = w.parseSnapshot(it)
		if e.Err == nil {
			e.Snapshot = &w.snapshot
		}
	default:
		e.Err = w.envelope.Parse(it.Bytes, &w.envelope)
		if e.Err == nil {
			e.Record = &w.envelope
		}
	}
	return w.fn(e)
}

func (w *walk) parseSnapshot(it *engine.Item) error {
	s := &w.snapshot
	if err := s.Parse(it.Bytes, w.key); err != nil {
		return err
	}
	if kind, id, _ := record.SplitMachineKey(w.key); s.Kind != kind || s.ID != id || s.Seq != it.Seq {
		return fmt.Errorf("the snapshot is stored under the wrong key: it is snapshot %d of %s %q", s.Seq, s.Kind, s.ID)
	}
	return nil
}

// missing passes entries with ErrMissing to w.fn for the records with after < seq <= to. It starts
// a new entry wherever a gap begins or ends.
func (w *walk) missing(after, to uint64) error {
	var runs []Entry
	for after < to && to != engine.All {
		e := Entry{Seq: after + 1, Last: to, Err: ErrMissing}
		for _, g := range w.gaps {
			switch {
			case g.From > e.Seq:
				e.Last = min(e.Last, g.From-1)
			case g.To >= e.Seq:
				e.Last, e.GivenUp = min(e.Last, g.To), true
			}
		}
		runs, after = append(runs, e), e.Last
	}
	if w.load.Newest {
		slices.Reverse(runs)
	}
	for i := range runs {
		if err := w.fn(&runs[i]); err != nil {
			return err
		}
	}
	return nil
}
