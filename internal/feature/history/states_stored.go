package history

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// storedStates calls give with each state of a machine that is stored in the file, starting with
// the latest one at or before p. These are the only states available for an unregistered kind. If
// the machine turns out to be deleted, the returned head describes the deletion.
func storedStates(
	ctx context.Context, db *core.DB, k *core.Kind, id string, p Point,
	give func(*savepoint.Head, []byte) error,
) (savepoint.Head, error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return savepoint.Head{}, err
	}
	r := storedReader{db: db, kind: k, id: id}
	r.give = func(head *savepoint.Head, enc []byte) error {
		if r.last.Kind != "" && head.Seq <= r.last.Seq { // The reading has resumed at this state.
			return nil
		}
		r.last = *head
		return give(head, enc)
	}
	err := resumeRewritten(ctx, &r.last, func() error { return r.read(ctx, p) })
	return r.head, err
}

// read gives the states from p on, or resumes after r.last.
func (r *storedReader) read(ctx context.Context, p Point) (err error) {
	db, k, id := r.db, r.kind, r.id
	point := &pointReader{db: db, StoredLog: db.LogOf(k, id), point: p}
	resumes := r.last.Kind != ""
	if resumes {
		point.point = AtSeq(r.last.Seq)
	}
	r.to, err = point.resolve(ctx)
	switch {
	case resumes && point.version.Number != 0 && point.version.Number != r.version.Number:
		return core.ErrPurged
	case err != nil:
		return point.Explain(ctx, point.version, err)
	case resumes && point.head.Base > max(r.base, r.last.Seq):
		return archiving.CompactedError(ctx, point.StoredLog, point.head.Base)
	}
	r.version, r.base = point.version, point.head.Base
	r.given, r.later, r.recorded = false, nil, nil
	r.head, r.enc, r.lost = storedUpTo(ctx, db, k, id, r.to)
	switch {
	case errors.Is(r.lost, savepoint.ErrNoPoint) && r.to < point.head.Base:
		return archiving.CompactedError(ctx, point.StoredLog, point.head.Base)
	case r.lost != nil && !errors.Is(r.lost, savepoint.ErrCorrupt) && !errors.Is(r.lost, savepoint.ErrNoPoint):
		return r.lost
	}
	if _, err := point.Walk(ctx, machinelog.Snapshots(engine.All).Raw(), func(e *machinelog.Entry) error {
		if e.Seq > r.to {
			r.later = append(r.later, e.Seq)
		}
		return nil
	}); err != nil {
		return core.WrapEngineError(k, id, err)
	}
	pages := db.PagesOf(k, id, core.EventRange{After: r.head.Seq})
	pages.Check = func(err error) error {
		if (err == nil || errors.Is(err, savepoint.ErrCompacted)) && pages.Version != point.version {
			return core.ErrRewritten
		}
		return nil
	}
	err = pages.Each(ctx, func(e *core.LogEntry) error { return r.next(ctx, e) })
	if err == nil && !r.given {
		err = r.first()
	}
	if err == nil {
		err = r.snapshots(ctx, engine.All)
	}
	return err
}

// storedReader finds the stored states of a machine in its log and among its snapshots.
type storedReader struct {
	db   *core.DB
	kind *core.Kind
	id   string
	to   uint64 // the point
	give func(*savepoint.Head, []byte) error

	last    savepoint.Head  // of the latest state that the caller has received; Kind is empty if none
	version core.LogVersion // of the log when the reading began or resumed
	base    uint64          // likewise

	head  savepoint.Head // of the latest stored state so far
	enc   []byte
	lost  error // why there is none
	given bool  // the state at the point has been passed to give
	later []uint64

	recorded []byte // the state that the previous record has left, if it was recorded
}

// checkVersion returns core.ErrRewritten if the log has been rewritten. It must follow each read of
// a snapshot, which may otherwise be missing or belong to another log than the records.
func (r *storedReader) checkVersion(ctx context.Context) error {
	err := r.db.LogOf(r.kind, r.id).Unchanged(ctx, r.version)
	if errors.Is(err, savepoint.ErrCorrupt) { // The snapshots of a corrupt head are still readable.
		return nil
	}
	return core.WrapEngineError(r.kind, r.id, err)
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
		return ErrDeletedAtPoint
	}
	return r.give(&head, r.enc)
}

// next processes e, the next record of the log. Up to record r.to, it only remembers the latest
// stored state. After that, it calls r.give with each stored state at or before e that it has not
// given yet.
func (r *storedReader) next(ctx context.Context, e *core.LogEntry) error {
	if !r.given && e.Seq > r.to {
		if err := r.first(); err != nil {
			return err
		}
	}
	if r.given {
		if err := r.snapshots(ctx, e.Seq-1); err != nil {
			return err
		}
	}
	if err := r.followRecorded(ctx, e); err != nil {
		return err
	}
	switch {
	case e.Envelope.Recorded() && r.recorded != nil:
		r.enc = r.recorded
		r.lost = nil
		r.head.Deleted = false
	case e.Gap == nil && e.Envelope.Name == record.Replaced && !record.IsStateTail(e.Envelope.Payload):
		// A StateTail is excluded, because it cannot be read without Apply.
		r.enc = e.Envelope.Payload
		r.lost = nil
		r.head.Deleted = false
	case e.Gap == nil && e.Envelope.Name == record.Deleted:
		r.enc = encodedNil
		r.lost = nil
		r.head.Deleted = true
	case e.Gap == nil && e.Envelope.Name == record.Marked && r.head.Seq == e.Seq-1 && r.lost == nil:
		// it changes nothing
	case r.given:
		return r.snapshots(ctx, e.Seq)
	default:
		return nil
	}
	advanceHead(&r.head, r.kind, e)
	switch {
	case !r.given:
		return nil
	case r.head.Deleted:
		return fmt.Errorf("%w: record %d deleted the machine", savepoint.ErrDeleted, e.Seq)
	}
	return r.give(&r.head, r.enc)
}

// followRecorded advances r.recorded past e. A state that is corrupt counts as not stored.
func (r *storedReader) followRecorded(ctx context.Context, e *core.LogEntry) error {
	env := &e.Envelope
	if e.Gap != nil {
		r.recorded = nil
		return nil
	}
	needsPrevious := env.KeepsState() || (env.Recorded() && !env.Standalone())
	if r.recorded == nil && needsPrevious && r.head.Seq == e.Seq-1 {
		s, err := r.db.LogOf(r.kind, r.id).Snapshot(ctx, r.head.Seq)
		if isTransient(err) {
			return err
		}
		if err := r.checkVersion(ctx); err != nil {
			return err
		}
		if s != nil {
			r.recorded, _ = s.RecordedState()
		}
	}
	r.recorded, _ = env.RecordedAfter(r.recorded)
	return nil
}

// isTransient reports whether a snapshot that could not be read may be readable at another attempt,
// so that it must not be skipped.
func isTransient(err error) bool {
	return errors.Is(err, savepoint.ErrUnavailable) || errors.Is(err, engine.ErrChanged)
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
		head, enc, err := storedUpTo(ctx, r.db, r.kind, r.id, seq)
		if isTransient(err) {
			return err
		}
		if err := r.checkVersion(ctx); err != nil {
			return err
		}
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
func storedUpTo(ctx context.Context, db *core.DB, k *core.Kind, id string, to uint64) (head savepoint.Head, enc []byte, err error) {
	head = savepoint.Head{Kind: k.Name, ID: id}
	log := db.LogOf(k, id)
	for next := to; ; {
		var s *record.Snapshot
		var why error
		found := false
		latest, failed := log.Walk(ctx, machinelog.NewestSnapshot(next), func(e *machinelog.Entry) error {
			found, next = true, e.Seq-1
			if e.Err != nil {
				why = log.Lost(e)
			} else {
				s = e.KeepSnapshot()
			}
			return nil
		})
		switch {
		case failed != nil:
			return head, nil, core.WrapEngineError(k, id, failed)
		case found && why == nil:
			head, enc, err = stateOfSnapshot(ctx, db, k, id, s)
			if head.Seq == latest.Seq {
				head.Pos = latest.Pos
			}
			return head, enc, err
		case err == nil && why != nil:
			err = why
		case err == nil:
			err = fmt.Errorf("%w: no state is stored up to record %d", savepoint.ErrNoPoint, to)
		}
		if !found || next == engine.All {
			return head, nil, err
		}
	}
}

// stateOfSnapshot returns the state that a snapshot holds, and its head.
func stateOfSnapshot(ctx context.Context, db *core.DB, k *core.Kind, id string, s *record.Snapshot) (savepoint.Head, []byte, error) {
	h := core.HeadAtSnapshot(s)
	seq := s.Seq
	enc := s.State
	var tail record.StateTail // a state of an older version, and the records that follow it
	for record.IsStateTail(enc) {
		if err := tail.Parse(enc); err != nil {
			return savepoint.Head{}, nil, core.Corrupt(k, id, "snapshot", seq, err)
		}
		seq = tail.Seq
		enc = tail.State
		h.Version = tail.Version
	}
	env, pos, err := db.LogOf(k, id).Record(ctx, seq)
	if err != nil {
		return savepoint.Head{}, nil, core.WrapEngineError(k, id, err)
	}
	if seq != s.Seq && pos > 0 {
		h.Phase = env.To
		h.Updated = env.Time
		h.Timing = record.Timing{}
	}
	head := core.PublicHead(k, id, seq, &h)
	head.Pos = pos
	return head, enc, nil
}
