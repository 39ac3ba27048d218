package savepoint

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// A Point identifies a point in a machine's history. The zero Point is Latest.
type Point struct {
	what pointKind
	seq  uint64
	at   time.Time
	name string

	// recovering is set for the target of a recovery. Such a point may be among the records that an
	// earlier recovery discarded, and may reverse an earlier recovery.
	recovering bool
}

type pointKind uint8

const (
	pointLatest pointKind = iota
	pointSeq
	pointTime
	pointSnapshot
	pointBeforeError
	pointBeforeLast
	pointBeforeUndo
	pointRevision
	pointRevisionName
)

// Latest returns the point after a machine's latest record, which selects its current state.
func Latest() Point { return Point{} }

// AtSeq returns the point right after record seq. AtSeq(0) is the point before the first record.
func AtSeq(seq uint64) Point { return Point{what: pointSeq, seq: seq} }

// AtTime returns the point right after the last record, in seq order, whose time is not later than
// t. This holds even if the clock has been set back. If t is before the machine was created, using
// the point fails with ErrNoPoint.
//
// Under SnapshotOnly, AtTime knows only the times of the snapshots that are still stored. If the
// clock was set back for a write whose snapshot has since been removed, AtTime may overlook that
// write and select an earlier state.
func AtTime(t time.Time) Point { return Point{what: pointTime, at: t} }

// AtSnapshot returns the point right after record seq, provided that a snapshot is stored there.
// Otherwise, using the point fails with ErrNoPoint.
func AtSnapshot(seq uint64) Point { return Point{what: pointSnapshot, seq: seq} }

// BeforeError returns the point right before the record that was last marked as an error, by
// [Store.Mark] or by a recovery with RecoverOptions.Partial. If no record is marked, BeforeError
// returns the point before the first record that prevents the latest state from being rebuilt: one
// that is corrupt, on which Apply fails, or after which Validate rejects the state.
func BeforeError() Point { return Point{what: pointBeforeError} }

// BeforeLast returns the point for an undo: right before the latest event or [Store.Save] that is
// still in effect. Records that [Machine.RevertTo] or a recovery has reverted are skipped, so a
// second RevertTo to this point goes back one more event, even within the same Update. Undo stops
// at the start of the log, and at a deletion of the machine.
func BeforeLast() Point { return Point{what: pointBeforeLast} }

// BeforeUndo returns the point for a redo: right before the latest undo that is still in effect. An
// undo is a [Machine.RevertTo] to [BeforeLast]. After several undos, each RevertTo to BeforeUndo
// redoes one of them, latest first. Once a new event has been appended, there is nothing to redo,
// and the point no longer exists.
//
// A recovery ends a redo in the same way, so a player cannot reverse what an operator has done.
// That applies to [Store.Recover], and to a RevertTo with [OriginRecovery]. Only another Recover
// can use BeforeUndo to reverse a recovery to BeforeLast.
func BeforeUndo() Point { return Point{what: pointBeforeUndo} }

// AtRevision returns the point at which revision n was saved under the Versioned strategy.
func AtRevision(n uint64) Point { return Point{what: pointRevision, seq: n} }

// AtRevisionName returns the point at which the latest revision with the given name was saved under
// the Versioned strategy.
func AtRevisionName(name string) Point { return Point{what: pointRevisionName, name: name} }

func (p Point) String() string {
	switch p.what {
	case pointSeq:
		return fmt.Sprintf("seq %d", p.seq)
	case pointTime:
		return "time " + p.at.UTC().Format(time.RFC3339Nano)
	case pointSnapshot:
		return fmt.Sprintf("snapshot %d", p.seq)
	case pointBeforeError:
		return "before the error"
	case pointBeforeLast:
		return "before the last event"
	case pointBeforeUndo:
		return "before the last undo"
	case pointRevision:
		return fmt.Sprintf("revision %d", p.seq)
	case pointRevisionName:
		return fmt.Sprintf("revision %q", p.name)
	}
	return "latest"
}

// storedText returns the point as a recovery report stores it. Unlike the result of String, it is
// part of the file format.
func (p Point) storedText() string {
	switch p.what {
	case pointSeq:
		return fmt.Sprintf(record.PointSeq, p.seq)
	case pointTime:
		return fmt.Sprintf(record.PointTime, p.at.UTC().Format(time.RFC3339Nano))
	case pointSnapshot:
		return fmt.Sprintf(record.PointSnapshot, p.seq)
	case pointBeforeError:
		return record.PointBeforeError
	case pointBeforeLast:
		return record.PointBeforeLast
	case pointBeforeUndo:
		return record.PointBeforeUndo
	case pointRevision:
		return fmt.Sprintf(record.PointRevision, p.seq)
	case pointRevisionName:
		return fmt.Sprintf(record.PointRevisionName, p.name)
	}
	return record.PointLatest
}

// At returns the state of a machine at a point. The caller owns the result. At sees all writes that
// were made before the call, and holds no lock while it reads. The error matches ErrNoPoint if the
// machine was never at the point, ErrCompacted if the point is before the base of the log, and
// ErrDeleted if the machine was in the deleted state at that point. At does not read the archive;
// call [Store.Unarchive] first.
func (s *Store[S]) At(ctx context.Context, id string, p Point) (State[S], error) {
	id = strings.Clone(id)
	return s.ref(id).At(ctx, p)
}

// At is [Store.At] for the machine that r refers to.
func (r Ref[S]) At(ctx context.Context, p Point) (State[S], error) {
	head, st, err := r.store.db.readAt(ctx, r.address, p)
	if err != nil {
		return State[S]{}, err
	}
	return State[S]{Head: head, Value: st.(*State[S]).Value}, nil
}

func (db *DB) readAt(ctx context.Context, a address, p Point) (Head, any, error) {
	start := time.Now()
	head, st, err := db.at(ctx, a.kind, a.id, p)
	db.metrics.read(opAt, start, err)
	if err != nil {
		err = outwardf("%s %.60q at %s: %w", a.kind.name, a.id, p, err)
	}
	return head, st, err
}

func notRegistered(k *kind) error {
	return fmt.Errorf("%w: kind %.60q is not registered", ErrUnsupported, k.name)
}

// at returns the head and the state of a machine at a point. The state is a *State[S] whose Head
// field is not set.
func (db *DB) at(ctx context.Context, k *kind, id string, p Point) (Head, any, error) {
	h, r, err := db.rebuiltAt(ctx, k, id, p)
	if err != nil {
		return h, nil, err
	}
	return h, r.st, nil
}

var errDeletedAtPoint = fmt.Errorf("%w: the machine was deleted at or before the requested point", ErrDeleted)

// rebuiltAt is like at, but returns all that is known about the rebuilt state.
func (db *DB) rebuiltAt(ctx context.Context, k *kind, id string, p Point) (h Head, r *rebuiltState, err error) {
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		return h, nil, err
	}
	if r, err = db.reach(ctx, k, id, p); err != nil {
		return h, nil, err
	}
	h = publicHead(k, id, r.seq, &r.head)
	db.renamePhase(k, &h, &r.st)
	if h.Pos = r.pos; h.Pos == 0 && r.seq > 0 { // A snapshot does not store its position.
		env, pos, err := db.logOf(k, id).Record(ctx, r.seq)
		if err != nil {
			return h, nil, err
		}
		// An import gives a snapshot the phase of its record, which a newer version may have named.
		if h.Pos = pos; pos > 0 && env.Reason == reasonMigrated && !h.Upcast && !h.Deleted {
			if phase, err := db.phaseOfRebuilt(k, id, &r.st); err == nil {
				h.Phase = phase
			}
		}
	}
	if r.head.Deleted {
		return h, nil, errDeletedAtPoint
	}
	return h, r, nil
}

// renamePhase recomputes the phase in h if the state was upcast, because migrations may rename
// phases.
func (db *DB) renamePhase(k *kind, h *Head, st *any) {
	if !h.Upcast {
		return
	}
	if phase, err := db.phaseOfRebuilt(k, h.ID, st); err == nil {
		h.Phase = phase
	}
}

// reach rebuilds the state of a machine at a point. It is rebuildAt without a limit on the replay,
// and without the details of failed attempts.
func (db *DB) reach(ctx context.Context, k *kind, id string, p Point) (*rebuiltState, error) {
	state, _, _, err := db.rebuildAt(ctx, k, id, p, 0)
	return state, err
}

// rebuildAt returns the state of a machine at a point, and the other results of [DB.rebuild].
func (db *DB) rebuildAt(ctx context.Context, k *kind, id string, p Point, limit int) (state, best *rebuiltState, tried []report.Attempt, err error) {
	if p.what == pointLatest { // The rebuild finds the latest record itself.
		state, best, tried, err = db.rebuild(ctx, k, id, engine.All, limit)
	} else {
		err = retryRewritten(ctx, func() (err error) {
			r := &pointReader{db: db, storedLog: db.logOf(k, id), point: p}
			state, best, tried, err = r.rebuild(ctx, limit)
			return r.explain(ctx, r.version, err)
		})
	}
	if err == nil && state.stored.Number == 0 {
		return nil, nil, nil, notFoundError(newMachine(k, id))
	}
	return state, best, tried, err
}

// rebuild finds the point and rebuilds the state there. It returns errRewritten if the log was
// rewritten between those two steps, for example by a compaction.
func (r *pointReader) rebuild(ctx context.Context, limit int) (state, best *rebuiltState, tried []report.Attempt, err error) {
	seq, err := r.resolve(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	var res rebuildResult
	res, err = r.db.rebuildOnce(ctx, rebuildTarget{kind: r.kind, id: r.id, to: seq, limit: limit})
	if notKept := r.notKept(ctx, seq, err); notKept != nil {
		return nil, nil, nil, notKept
	}
	if err == nil && res.state.version() != r.version {
		return nil, nil, nil, errRewritten
	}
	return res.state, res.best, res.tried, err
}

// resolvePoint converts a point to a seq: the point is right after that record. It also returns the
// version of the log that it read, so that the caller can detect a later rewrite.
func (db *DB) resolvePoint(ctx context.Context, k *kind, id string, p Point) (seq uint64, seen logVersion, err error) {
	err = retryRewritten(ctx, func() (err error) {
		r := &pointReader{db: db, storedLog: db.logOf(k, id), point: p}
		seq, err = r.resolve(ctx)
		seen = r.version
		return r.explain(ctx, seen, err)
	})
	return seq, seen, err
}

// A pointReader reads a machine's stored log to find the record at which a Point lies.
type pointReader struct {
	storedLog
	db    *DB
	point Point
	draft *draft // the draft being reverted, for BeforeLast and BeforeUndo; or nil

	top  uint64      // seq of the machine's latest record
	head record.Head // at top

	version logVersion // of the log when its head was first read
}

// resolve converts the point to a seq: the point is right after that record.
func (r *pointReader) resolve(ctx context.Context) (seq uint64, err error) {
	if err := r.loadHead(ctx); err != nil {
		return 0, err
	}
	switch p := r.point; p.what {
	case pointLatest:
		return r.top, nil
	case pointSeq:
		seq = p.seq
	case pointTime:
		seq, err = r.seqAtTime(ctx)
	case pointSnapshot:
		seq, err = p.seq, r.checkSnapshot(ctx)
	case pointBeforeError:
		if r.head.Mark == 0 {
			return r.beforeFailure(ctx)
		}
		seq = r.head.Mark - 1
	case pointBeforeLast:
		seq, err = r.beforeLast(ctx)
	case pointBeforeUndo:
		seq, err = r.beforeUndo(ctx)
	case pointRevision, pointRevisionName:
		seq, err = r.seqOfRevision(ctx)
	}
	if err != nil {
		return 0, err
	}
	if seq > r.top {
		return 0, r.noPoint(fmt.Sprintf("the machine is at seq %d", r.top))
	}
	if err := r.discarded(seq); err != nil && !r.point.recovering {
		return 0, err
	}
	return seq, nil
}

// loadHead reads the machine's head.
func (r *pointReader) loadHead(ctx context.Context) error {
	head, h, err := r.readHead(ctx)
	r.top, r.head = head.Seq, h
	if err == nil && r.version.number == 0 {
		r.version = versionOf(&head, &h)
	}
	return err
}

// seqAtTime resolves an AtTime point. It reads backward from the latest record, and returns the
// first record whose time is not later than the point's time. If the records right after that
// record are lost, the point could be at any of them, so seqAtTime returns an error rather than a
// seq that may be too old.
func (r *pointReader) seqAtTime(ctx context.Context) (uint64, error) {
	// Records after the base count even if the kind has changed to SnapshotOnly since. The strategy
	// of a kind that is not registered is unknown.
	if r.head.Base == r.top && (!r.kind.strategy.keepsEvents() || r.kind.fresh == nil) {
		return r.snapshotAtTime(ctx)
	}
	limit, found, seq := micros(r.point.at), false, uint64(0)
	later := r.top + 1 // the oldest readable record that is known to be later than the point
	_, err := r.Walk(ctx, machinelog.Records(0, engine.All).Backward(true), func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil:
		case e.Record.Time <= limit:
			found, seq = true, e.Seq
			return engine.Stop
		default:
			later = e.Seq
		}
		return nil
	})
	if err == nil {
		err = r.lostBetween(max(seq, r.head.Base)+1, later-1)
	}
	switch {
	case err != nil:
		return 0, wrapEngineError(r.kind, r.id, err)
	case found && seq < r.head.Base: // A later write under SnapshotOnly has moved the base past this record.
		if base, err := r.baseAtTime(ctx); err == nil || later > seq+1 {
			return base, err
		}
		return seq, nil
	case found:
		return seq, nil
	case r.head.Base == 0:
		return 0, r.noPoint("the machine was created after that time")
	}
	return r.baseAtTime(ctx)
}

// lostBetween returns the error for a point that may be at one of the lost records in the range
// [from, to], or nil if the range is empty.
func (r *pointReader) lostBetween(from, to uint64) error {
	if from > to {
		return nil
	}
	if g, ok := r.head.Gaps.At(from); ok {
		return r.inGap(g)
	}
	return r.missing(from, to)
}

// baseAtTime is the part of seqAtTime that handles a time before all records: the point is then at
// or before the base of the log. It compares the point with the base's time before it compares it
// with the machine's creation time, because the base can be the earlier of the two if the clock was
// set back.
func (r *pointReader) baseAtTime(ctx context.Context) (uint64, error) {
	base, err := r.Snapshot(ctx, r.head.Base)
	switch {
	case err != nil:
		return 0, wrapEngineError(r.kind, r.id, err)
	case base != nil && base.Updated <= micros(r.point.at):
		return base.Seq, nil
	case !r.kind.strategy.keepsEvents():
		return r.snapshotAtTime(ctx)
	case micros(r.point.at) < r.head.Created:
		return 0, r.noPoint("the machine was created after that time")
	}
	return 0, r.compacted(ctx, r.head.Base)
}

// snapshotAtTime is seqAtTime for a machine that stores only snapshots. The latest write that is
// not later than the point must still have its snapshot.
func (r *pointReader) snapshotAtTime(ctx context.Context) (uint64, error) {
	limit := micros(r.point.at)
	seq, later := uint64(0), r.top+1 // the oldest seq whose state is known to be later
	var damage error                 // from a corrupt snapshot between seq and later
	_, err := r.Walk(ctx, machinelog.Snapshots(engine.All).Backward(true), func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil:
			damage = r.lost(e)
		case e.Snapshot.Updated <= limit:
			seq = e.Seq
			return engine.Stop
		default:
			later, damage = e.Seq, nil
		}
		return nil
	})
	if err == nil {
		err = damage
	}
	switch {
	case err != nil:
		return 0, wrapEngineError(r.kind, r.id, err)
	case seq == 0:
		return 0, r.noPoint("all kept snapshots are after that time")
	case later > seq+1:
		return 0, r.noPoint(fmt.Sprintf("the states between seq %d and seq %d were not kept, because SnapshotOnly does not store every state", seq, later))
	}
	return seq, nil
}

// checkSnapshot returns an error unless a snapshot is stored at the seq of an AtSnapshot point.
func (r *pointReader) checkSnapshot(ctx context.Context) error {
	found := false
	_, err := r.Walk(ctx, machinelog.NewestSnapshot(r.point.seq).Raw(), func(e *machinelog.Entry) error {
		found = e.Seq == r.point.seq
		return nil
	})
	if err != nil {
		return wrapEngineError(r.kind, r.id, err)
	}
	if !found {
		return r.noPoint("there is no such snapshot")
	}
	return nil
}

// beforeFailure returns the seq before the first record that prevents the latest state from being
// rebuilt.
func (r *pointReader) beforeFailure(ctx context.Context) (uint64, error) {
	if r.kind.fresh == nil {
		return 0, notRegistered(r.kind)
	}
	t := rebuildTarget{kind: r.kind, id: r.id, to: engine.All}
	res, err := r.db.tryInOrder(ctx, t)
	if err == nil {
		return 0, r.noPoint("no record has an error mark, and all records apply")
	}
	if isOutage(err) {
		return 0, err
	}
	best, why := r.db.longestValid(ctx, t, res.best)
	if isOutage(why) {
		return 0, why
	}
	if why != nil || best == nil || best.st == nil {
		return 0, errors.Join(err, why)
	}
	return best.seq, nil
}

// seqOfRevision searches backward for the record that saved the point's revision.
func (r *pointReader) seqOfRevision(ctx context.Context) (uint64, error) {
	if p := r.point; p.what == pointRevision && (p.seq == 0 || p.seq > r.head.Revision) {
		return 0, r.noPoint(fmt.Sprintf("the latest revision is %d", r.head.Revision))
	}
	seq, err := r.Last(ctx, machinelog.Records(0, engine.All), func(e *machinelog.Entry) bool {
		return r.point.isRevision(e.Record.Revision, e.Record.RevisionName)
	})
	if err == nil && seq == 0 && r.head.Base > 0 {
		var base *record.Snapshot
		base, err = r.Snapshot(ctx, r.head.Base)
		if base != nil && base.Saved && r.point.isRevision(base.Revision, base.RevisionName) {
			return r.head.Base, nil
		}
	}
	switch {
	case err != nil:
		return 0, wrapEngineError(r.kind, r.id, err)
	case seq == 0 && r.head.Base > 0:
		return 0, r.compacted(ctx, r.head.Base)
	case seq == 0:
		return 0, r.noPoint("no record of that revision exists")
	}
	return seq, nil
}

// isRevision reports whether the point refers to the revision with the given number and name.
// Number 0 means no revision.
func (p Point) isRevision(number uint64, name string) bool {
	switch {
	case number == 0:
		return false
	case p.what == pointRevision:
		return number == p.seq
	case name == "":
		return strconv.FormatUint(number, 10) == p.name
	}
	return name == p.name
}

// notKept returns the error for a point that could not be rebuilt because the data it needs was
// removed deliberately. It returns nil if err is nil or has another cause.
func (r *pointReader) notKept(ctx context.Context, seq uint64, err error) error {
	if err == nil || !rebuildable(err) {
		return nil
	}
	// The base may have moved since the point was resolved.
	if err := r.loadHead(ctx); err != nil {
		return nil
	}
	if seq >= r.head.Base {
		return r.discarded(seq)
	}
	if !r.kind.strategy.keepsEvents() {
		return r.noPoint("the SnapshotOnly strategy keeps only snapshots, and there is none at this point")
	}
	return r.compacted(ctx, r.head.Base)
}

// discarded returns an error if a recovery has discarded record seq.
func (r *pointReader) discarded(seq uint64) error {
	if g, ok := r.head.Gaps.At(seq); ok {
		return r.inGap(g)
	}
	return nil
}

func (r *pointReader) noPoint(why string) error {
	return fmt.Errorf("%w: %s", ErrNoPoint, why) // the caller names machine and point
}

func (r *pointReader) inGap(g record.Gap) error {
	return fmt.Errorf("%w: %w", ErrNoPoint, &GapError{From: g.From, To: g.To})
}
