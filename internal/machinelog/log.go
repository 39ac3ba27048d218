// Package machinelog reads the log of one machine: its snapshots and records, from an engine or from a [Copy].
// It is the only reader, so that all verbs agree on these points:
//
//  1. Snapshots come before records, each in the order of seq or in reverse.
//  2. An entry is either parsed or has an Err: the engine found damage, the bytes cannot be parsed, or a snapshot is
//     not the one that belongs at its place. Damage never ends a walk; the caller decides.
//  3. In a complete range every seq is in an entry. Records that are not there are one with [ErrMissing].
//  4. A damaged head is an error, unless the range says [Range.DespiteHead].
//
// The package knows no kinds, and calls no function of the program.
package machinelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/record"
)

// ErrMissing is the Err of records that must be there and are not.
var ErrMissing = errors.New("the records are missing")

// Source has the bytes of logs. Every engine is one.
type Source interface {
	Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error)
}

// Log is the log of the machine that has Key in Source.
type Log struct {
	Source Source
	Key    string
}

// Entry is a snapshot, a record, or the report that some cannot be read. It is lent until the function that gets it returns,
// and so are Bytes, the state of Snapshot and the payload of Record.
type Entry struct {
	IsSnapshot bool
	Seq, Last  uint64 // Last is Seq, unless several records are damaged or missing
	Pos        uint64 // of a record
	Bytes      []byte // nil if the engine has none that are sound

	// One of these three is set; in a raw range only Err can be.
	Snapshot *record.Snapshot
	Record   *record.Envelope
	Err      error

	GivenUp bool // Seq is in one of the gaps that the range names
}

// Missing reports whether the entry stands for records that are not there.
func (e *Entry) Missing() bool { return e.Err == ErrMissing }

// Whole reports whether the entry is a record with a whole state.
func (e *Entry) Whole() bool { return e.Record != nil && e.Record.Name == record.Replaced }

// KeepSnapshot returns a copy of Snapshot that is the caller's.
func (e *Entry) KeepSnapshot() *record.Snapshot {
	s := *e.Snapshot
	s.State = bytes.Clone(s.State)
	return &s
}

// KeepRecord returns a copy of Record that is the caller's.
func (e *Entry) KeepRecord() record.Envelope {
	env := *e.Record
	env.Payload = bytes.Clone(env.Payload)
	return env
}

// Range selects entries. The zero Range has none: a walk returns only the head.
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

// NewestSnapshot selects the newest snapshot up to record to, damaged or not.
func NewestSnapshot(to uint64) Range {
	return Range{load: engine.LoadRange{Snapshot: engine.NewestSnapshot, SnapshotTo: to}}
}

// AndRecords adds the records up to record to: all of them, or those after the NewestSnapshot.
func (r Range) AndRecords(to uint64) Range { r.load.Events, r.load.To = true, to; return r }

// Backward puts the newest first if on is set.
func (r Range) Backward(on bool) Range { r.load.Newest = on; return r }

// Limit ends the walk after n stored values.
func (r Range) Limit(n int) Range { r.load.Limit = n; return r }

// Consecutive reports the records that are missing before one that is stored. The log may end before the range does.
func (r Range) Consecutive() Range { r.consecutive = true; return r }

// Complete is Consecutive, and also reports those that are missing at the end of the range, unless that is engine.All.
func (r Range) Complete() Range { r.consecutive, r.complete = true, true; return r }

// Gaps names the records that recoveries gave up, for Entry.GivenUp. No entry of missing records crosses the border of a gap.
func (r Range) Gaps(gaps record.Gaps) Range { r.gaps = gaps; return r }

// Raw leaves the entries unparsed.
func (r Range) Raw() Range { r.raw = true; return r }

// DespiteHead returns the damage of the head as its Err, and not as an error.
func (r Range) DespiteHead() Range { r.despiteHead = true; return r }

// Head returns the head as it is stored; its Number is 0 if there is no such machine.
func (l Log) Head(ctx context.Context) (engine.Head, error) {
	return l.Source.Load(ctx, l.Key, engine.LoadRange{}, nil)
}

// Walk calls fn with the entries of a range, and returns the head of the same moment. An error of fn ends the walk and is returned;
// engine.Stop ends it without one. fn must not call the engine, unless the log is [Log.Paged].
func (l Log) Walk(ctx context.Context, r Range, fn func(*Entry) error) (engine.Head, error) {
	w := walks.Get().(*walk)
	w.Range, w.ctx, w.key, w.fn = r, ctx, l.Key, fn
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

// walk is one Walk.
type walk struct {
	Range
	ctx      context.Context
	key      string
	fn       func(*Entry) error
	callback func(engine.Item) error // made once, so that a walk allocates nothing

	low, high uint64 // the records with low < seq <= high are still to come
	items     int
	ended     error // what the callback has returned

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
		if w.items++; err != nil {
			w.ended = err
		}
		return err
	}
	return w
}}

// take passes on an item, and before it the records that are missing since the last one.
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
	e.IsSnapshot, e.Seq, e.Last, e.Pos, e.GivenUp = isSnapshot, it.Seq, last, it.Pos, w.gaps.Has(it.Seq)
	e.Bytes, e.Err, e.Snapshot, e.Record = it.Bytes, it.Err, nil, nil
	switch {
	case e.Err != nil:
		e.Bytes = nil
	case w.raw:
	case isSnapshot:
		if e.Err = w.parseSnapshot(it); e.Err == nil {
			e.Snapshot = &w.snapshot
		}
	default:
		if e.Err = w.envelope.Parse(it.Bytes, &w.envelope); e.Err == nil {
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
		return fmt.Errorf("it is the snapshot %d of %s %q", s.Seq, s.Kind, s.ID)
	}
	return nil
}

// missing reports the records with after < seq <= to, cut at the borders of gaps.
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
