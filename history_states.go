package savepoint

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// States returns the state of a machine at a point, as [Store.At] does, followed by the state after
// each later record. The entire sequence costs one replay. If you need only the first state, break
// out of the loop.
//
// Each state is returned as a [Doc], a map from field names to values, so code that lacks the
// kind's types, such as package inspect, can display it. An error ends the iteration; if the error
// is ErrDeleted, the State that is yielded with it still contains the machine's head. No lock is
// held while the loop body runs.
//
// Rebuilding a state requires the kind's functions. If the kind is not registered, States therefore
// returns only the states that need no replay, such as snapshots and states written by Save. It
// starts with the latest one at or before the point. That first state may be older than the point:
// its Head.Seq is the seq of the last record that it includes, and its Head.Behind is the number of
// records from there to the point.
func (db *DB) States(ctx context.Context, kind, id string, p Point) iter.Seq2[State[Doc], error] {
	kind, id = strings.Clone(kind), strings.Clone(id)
	return func(yield func(State[Doc], error) bool) {
		if h, err := db.states(ctx, db.kinds.any(kind), id, p, bridge.StoredOf(ctx), yield); err != nil && !errors.Is(err, engine.Stop) {
			yield(State[Doc]{Head: h}, outwardf("%.60s %.60q at %s: %w", kind, id, p, err))
		}
	}
}

// states implements States. If the machine was deleted at the point, it returns the machine's head.
// If asked is not nil, it is filled in before each call of yield.
func (db *DB) states(ctx context.Context, k *kind, id string, p Point, asked *bridge.Stored, yield func(State[Doc], error) bool) (deleted Head, err error) {
	shape := ""
	if k.fresh != nil {
		shape = kindnote.ShapeOf(k.state)
	}
	give := func(head *Head, enc []byte) error {
		enc = k.shown(enc)
		doc, err := document(enc, shape)
		if err != nil {
			return corrupt(k, id, "state", head.Seq, err)
		}
		if v, has := doc[valueField]; has && v == nil && len(doc) == 1 && hasNames(shape) { // a nil map
			doc = nil
		}
		if asked != nil {
			asked.State = enc
		}
		if !yield(State[Doc]{Head: *head, Value: doc}, nil) {
			return engine.Stop
		}
		return nil
	}
	if k.fresh == nil {
		if server, ok := contract.As[statesServer](db.eng); ok {
			if head, err := db.statesOfServer(ctx, server, k, id, p, give); !errors.Is(err, ErrUnsupported) { // An older server does not support it.
				return head, err
			}
		}
		return db.storedStates(ctx, k, id, p, give)
	}
	start := time.Now()
	head, first, err := db.rebuiltAt(ctx, k, id, p)
	db.metrics.read(opAt, start, err)
	if err != nil {
		return head, err
	}
	return Head{}, db.statesFrom(ctx, k, head, first, endAtDeletion, func(head *Head, st any) error {
		enc, err := k.encode(k.value(st))
		if err != nil {
			return err
		}
		if asked != nil {
			asked.Typed = k.value(st)
			asked.Type, asked.Copy = k.copier(asked.Typed, enc)
		}
		return give(head, enc)
	})
}

// endAtDeletion returns an error for a record that deletes its machine.
func endAtDeletion(e *logEntry) error {
	if e.env.Name == deletedName {
		return fmt.Errorf("%w: record %d deleted the machine", ErrDeleted, e.seq)
	}
	return nil
}

// copier returns the type in which the application holds a state, and a function that decodes enc
// into a new value of that type.
func (k *kind) copier(value any, enc []byte) (reflect.Type, func() (any, error)) {
	typ, convert := reflect.TypeOf(value), func(value any) (any, error) { return value, nil }
	if k.patched != nil && !k.patched.Untyped {
		typ, convert = k.patched.Type, k.patched.Game
	}
	return typ, func() (any, error) {
		st, err := k.decode(enc)
		if err != nil {
			return nil, err
		}
		return convert(k.value(st))
	}
}

// statesFrom calls give with the state in from, and then with the state after each later record. If
// the log is rewritten concurrently, for example by a redaction, it continues with the states that
// the new log produces. It calls before with each record that it is about to apply.
func (db *DB) statesFrom(ctx context.Context, k *kind, head Head, from *rebuiltState, before func(*logEntry) error, give func(*Head, any) error) error {
	if err := give(&head, from.st); err != nil {
		return err
	}
	number := from.stored.Number
	return retryRewritten(ctx, func() (err error) {
		if from == nil {
			if from, err = db.reach(ctx, k, head.ID, AtSeq(head.Seq)); err != nil {
				return err
			}
			if from.stored.Number != number {
				return errPurged
			}
		}
		err, from = db.statesAfter(ctx, k, &head, from, before, give), nil
		return err
	})
}

// statesAfter replays the records that follow the state from. After each record, it updates *head
// and calls give with the new state.
func (db *DB) statesAfter(ctx context.Context, k *kind, head *Head, from *rebuiltState, before func(*logEntry) error, give func(*Head, any) error) error {
	r := replay{kind: k, id: head.ID, st: from.st, unwalked: from.unwalked, olderBranch: from.branch}
	stored := outcomes{log: db.logOf(k, head.ID)}
	log := db.pagesOf(k, head.ID, EventRange{After: head.Seq})
	log.check = func(err error) error {
		switch {
		case err != nil:
			return wrapEngineError(k, head.ID, err)
		case log.version.number != from.stored.Number:
			return errPurged
		case log.head.Base > head.Seq:
			return log.compacted(ctx, log.head.Base)
		case log.version != from.version():
			return errRewritten
		}
		return nil
	}
	return log.each(ctx, func(e *logEntry) error {
		if e.gap != nil {
			return e.gap
		}
		if err := before(e); err != nil {
			return err
		}
		if err := stored.apply(ctx, &r, e.seq, &e.env); errors.As(err, new(programFault)) {
			return corrupt(k, head.ID, "event", e.seq, err)
		} else if err != nil {
			return err
		}
		head.after(k, e)
		db.renamePhase(k, head, &r.st)
		return give(head, r.st)
	})
}

// after updates h to be the machine's head after the record e.
func (h *Head) after(k *kind, e *logEntry) {
	if h.Seq == 0 {
		h.Created = stored(e.env.Time)
	}
	if e.env.IsActivity() || h.Seq == 0 {
		h.Updated = stored(e.env.Time)
	}
	h.Seq, h.Pos, h.Phase, h.Version = e.seq, e.pos, e.env.To, unpackVersion(e.env.Version)
	h.Upcast = k.upcasts(e.env.Version)
	if e.env.Revision > 0 {
		h.Revision, h.RevisionName = e.env.Revision, e.env.RevisionName
	}
}

// storedStates calls give with each state of a machine that is stored in the file, starting with
// the latest one at or before p. These are the only states available for an unregistered kind. If
// the machine turns out to be deleted, the returned head describes the deletion.
func (db *DB) storedStates(ctx context.Context, k *kind, id string, p Point, give func(*Head, []byte) error) (Head, error) {
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		return Head{}, err
	}
	point := &pointReader{db: db, storedLog: db.logOf(k, id), point: p}
	to, err := point.resolve(ctx)
	if err != nil {
		return Head{}, err
	}
	r := storedReader{db: db, kind: k, id: id, to: to, give: give}
	r.head, r.enc, r.lost = db.storedUpTo(ctx, k, id, to)
	switch {
	case errors.Is(r.lost, ErrNoPoint) && to < point.head.Base:
		return Head{}, point.compacted(ctx, point.head.Base)
	case r.lost != nil && !errors.Is(r.lost, ErrCorrupt) && !errors.Is(r.lost, ErrNoPoint):
		return Head{}, r.lost
	}
	if _, err := point.Walk(ctx, machinelog.Snapshots(engine.All).Raw(), func(e *machinelog.Entry) error {
		if e.Seq > to {
			r.later = append(r.later, e.Seq)
		}
		return nil
	}); err != nil {
		return Head{}, wrapEngineError(k, id, err)
	}
	err = db.pagesOf(k, id, EventRange{After: r.head.Seq}).each(ctx, func(e *logEntry) error { return r.next(ctx, e) })
	if err == nil && !r.given {
		err = r.first()
	}
	if err == nil {
		err = r.snapshots(ctx, engine.All)
	}
	return r.head, err
}

// storedReader finds the stored states of a machine in its log and among its snapshots.
type storedReader struct {
	db   *DB
	kind *kind
	id   string
	to   uint64 // the point
	give func(*Head, []byte) error

	head  Head // of the latest stored state so far
	enc   []byte
	lost  error // why there is none
	given bool  // the state at the point has been passed to give
	later []uint64
}

// first makes the first call of r.give, with the latest stored state at or before the point.
func (r *storedReader) first() error {
	r.given = true
	head := r.head
	head.Behind = r.to - head.Seq
	switch {
	case r.lost != nil:
		return r.lost
	case head.Deleted && head.Behind == 0:
		return errDeletedAtPoint
	}
	return r.give(&head, r.enc)
}

// next processes e, the next record of the log. Up to record r.to, it only remembers the latest
// stored state. After that, it calls r.give with each stored state at or before e that it has not
// given yet.
func (r *storedReader) next(ctx context.Context, e *logEntry) error {
	if !r.given && e.seq > r.to {
		if err := r.first(); err != nil {
			return err
		}
	}
	if r.given {
		if err := r.snapshots(ctx, e.seq-1); err != nil {
			return err
		}
	}
	switch {
	case e.gap == nil && e.env.Name == replacedName && !record.IsStateTail(e.env.Payload): // a StateTail cannot be read without Apply
		r.enc, r.lost, r.head.Deleted = e.env.Payload, nil, false
	case e.gap == nil && e.env.Name == deletedName:
		r.enc, r.lost, r.head.Deleted = encodedNil, nil, true
	case e.gap == nil && e.env.Name == markedName && r.head.Seq == e.seq-1 && r.lost == nil: // it changes nothing
	case r.given:
		return r.snapshots(ctx, e.seq)
	default:
		return nil
	}
	r.head.after(r.kind, e)
	switch {
	case !r.given:
		return nil
	case r.head.Deleted:
		return fmt.Errorf("%w: record %d deleted the machine", ErrDeleted, e.seq)
	}
	return r.give(&r.head, r.enc)
}

// encodedNil is the encoding of nil, which stands for the state of a deleted machine.
var encodedNil = []byte{0xc0}

// snapshots calls r.give with the state in each snapshot that it has not yet processed, up to
// record to.
func (r *storedReader) snapshots(ctx context.Context, to uint64) error {
	for len(r.later) > 0 && r.later[0] <= to {
		seq := r.later[0]
		r.later = r.later[1:]
		if seq <= r.head.Seq {
			continue
		}
		head, enc, err := r.db.storedUpTo(ctx, r.kind, r.id, seq)
		if err != nil || head.Seq != seq || head.Deleted {
			continue
		}
		r.head, r.enc = head, enc
		if err := r.give(&head, enc); err != nil {
			return err
		}
	}
	return nil
}

// storedUpTo returns the state in the latest readable snapshot at or before record to. If none can
// be read, it returns the error for the latest snapshot.
func (db *DB) storedUpTo(ctx context.Context, k *kind, id string, to uint64) (head Head, enc []byte, err error) {
	head, log := Head{Kind: k.name, ID: id}, db.logOf(k, id)
	for next := to; ; {
		var s *record.Snapshot
		var why error
		found := false
		latest, failed := log.Walk(ctx, machinelog.NewestSnapshot(next), func(e *machinelog.Entry) error {
			found, next = true, e.Seq-1
			if e.Err != nil {
				why = log.lost(e)
			} else {
				s = e.KeepSnapshot()
			}
			return nil
		})
		switch {
		case failed != nil:
			return head, nil, wrapEngineError(k, id, failed)
		case found && why == nil:
			head, enc, err = db.stateOfSnapshot(ctx, k, id, s)
			if head.Seq == latest.Seq {
				head.Pos = latest.Pos
			}
			return head, enc, err
		case err == nil && why != nil:
			err = why
		case err == nil:
			err = fmt.Errorf("%w: no state is stored up to record %d", ErrNoPoint, to)
		}
		if !found || next == engine.All {
			return head, nil, err
		}
	}
}

// stateOfSnapshot returns the state that a snapshot holds, and its head.
func (db *DB) stateOfSnapshot(ctx context.Context, k *kind, id string, s *record.Snapshot) (Head, []byte, error) {
	h, seq, enc := headOf(s), s.Seq, s.State
	var tail record.StateTail // a state of an older version, and the records that follow it
	for record.IsStateTail(enc) {
		if err := tail.Parse(enc); err != nil {
			return Head{}, nil, corrupt(k, id, "snapshot", seq, err)
		}
		seq, enc, h.Version = tail.Seq, tail.State, tail.Version
	}
	env, pos, err := db.logOf(k, id).Record(ctx, seq)
	if err != nil {
		return Head{}, nil, wrapEngineError(k, id, err)
	}
	if seq != s.Seq && pos > 0 {
		h.Phase, h.Updated, h.Timing = env.To, env.Time, record.Timing{}
	}
	head := publicHead(k, id, seq, &h)
	head.Pos = pos
	return head, enc, nil
}
