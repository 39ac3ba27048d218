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

// ResolvePoint converts a point to a seq: the point is right after that record. It also returns the
// version of the log that it read, so that the caller can detect a later rewrite.
func ResolvePoint(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (seq uint64, seen core.LogVersion, err error) {
	err = core.RetryRewritten(ctx, func() (err error) {
		r := &pointReader{db: db, StoredLog: db.LogOf(k, id), point: p}
		seq, err = r.resolve(ctx)
		seen = r.version
		return r.Explain(ctx, seen, err)
	})
	return seq, seen, err
}

// A pointReader reads a machine's stored log to find the record at which a Point lies.
type pointReader struct {
	core.StoredLog
	db    *core.DB
	point Point
	draft *core.Draft // the draft being reverted, for BeforeLast and BeforeUndo; or nil

	top  uint64      // seq of the machine's latest record
	head record.Head // at top

	version core.LogVersion // of the log when its head was first read
}

// resolve converts the point to a seq: the point is right after that record.
func (r *pointReader) resolve(ctx context.Context) (seq uint64, err error) {
	if err := r.loadHead(ctx); err != nil {
		return 0, err
	}
	switch p := r.point; p.What {
	case PointLatest:
		return r.top, nil
	case PointSeq:
		seq = p.Seq
	case PointTime:
		seq, err = r.seqAtTime(ctx)
	case PointSnapshot:
		seq, err = p.Seq, r.checkSnapshot(ctx)
	case PointBeforeError:
		if r.head.Mark == 0 {
			return r.beforeFailure(ctx)
		}
		seq = r.head.Mark - 1
	case PointBeforeLast:
		seq, err = r.beforeLast(ctx)
	case PointBeforeUndo:
		seq, err = r.beforeUndo(ctx)
	case PointRevision, PointRevisionName:
		seq, err = r.seqOfRevision(ctx)
	}
	if err != nil {
		return 0, err
	}
	if seq > r.top {
		return 0, r.noPoint(fmt.Sprintf("the machine is at seq %d", r.top))
	}
	if err := r.discarded(seq); err != nil && !r.point.Recovering {
		return 0, err
	}
	return seq, nil
}

// loadHead reads the machine's head.
func (r *pointReader) loadHead(ctx context.Context) error {
	head, h, err := r.ReadHead(ctx)
	r.top, r.head = head.Seq, h
	if err == nil && r.version.Number == 0 {
		r.version = core.LogVersionOf(&head, &h)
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
	if r.head.Base == r.top && (!savepoint.KeepsEvents(r.Kind.Strategy) || r.Kind.NewState == nil) {
		return r.snapshotAtTime(ctx)
	}
	limit := core.Micros(r.point.At)
	found := false
	seq := uint64(0)
	later := r.top + 1 // the oldest readable record that is known to be later than the point
	err := r.SearchBack(ctx, r.top, func(e *machinelog.Entry) error {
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
		return 0, core.WrapEngineError(r.Kind, r.ID, err)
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
	return r.Missing(from, to)
}

// baseAtTime is the part of seqAtTime that handles a time before all records: the point is then at
// or before the base of the log. It compares the point with the base's time before it compares it
// with the machine's creation time, because the base can be the earlier of the two if the clock was
// set back.
func (r *pointReader) baseAtTime(ctx context.Context) (uint64, error) {
	base, err := r.Snapshot(ctx, r.head.Base)
	switch {
	case err != nil:
		return 0, core.WrapEngineError(r.Kind, r.ID, err)
	case base != nil && base.Updated <= core.Micros(r.point.At):
		return base.Seq, nil
	case !savepoint.KeepsEvents(r.Kind.Strategy):
		return r.snapshotAtTime(ctx)
	case core.Micros(r.point.At) < r.head.Created:
		return 0, r.noPoint("the machine was created after that time")
	}
	return 0, archiving.CompactedError(ctx, r.StoredLog, r.head.Base)
}

// snapshotAtTime is seqAtTime for a machine that stores only snapshots. The latest write that is
// not later than the point must still have its snapshot.
func (r *pointReader) snapshotAtTime(ctx context.Context) (uint64, error) {
	limit := core.Micros(r.point.At)
	seq, later := uint64(0), r.top+1 // the oldest seq whose state is known to be later
	var damage error                 // from a corrupt snapshot between seq and later
	_, err := r.Walk(ctx, machinelog.Snapshots(engine.All).Backward(true), func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil:
			damage = r.Lost(e)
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
		return 0, core.WrapEngineError(r.Kind, r.ID, err)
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
	_, err := r.Walk(ctx, machinelog.NewestSnapshot(r.point.Seq).Raw(), func(e *machinelog.Entry) error {
		found = e.Seq == r.point.Seq
		return nil
	})
	if err != nil {
		return core.WrapEngineError(r.Kind, r.ID, err)
	}
	if !found {
		return r.noPoint("there is no such snapshot")
	}
	return nil
}

// beforeFailure returns the seq before the first record that prevents the latest state from being
// computed.
func (r *pointReader) beforeFailure(ctx context.Context) (uint64, error) {
	if r.Kind.NewState == nil {
		return 0, notRegistered(r.Kind)
	}
	q := core.StateQuery{Address: r.Kind.At(r.ID), To: engine.All, Mode: core.FileOnly}
	failed, err := r.db.ReadState(ctx, q)
	if err == nil {
		return 0, r.noPoint("no record has an error mark, and all records apply")
	}
	if core.IsOutage(err) || failed.Furthest == nil {
		return 0, err
	}
	q.To = failed.Furthest.Seq
	q.Mode = core.LastValid
	best, why := r.db.ReadState(ctx, q)
	if core.IsOutage(why) {
		return 0, why
	}
	if why != nil || best.LoadedState == nil {
		return 0, errors.Join(err, why)
	}
	return best.Seq, nil
}

// seqOfRevision searches backward for the record that saved the point's revision.
func (r *pointReader) seqOfRevision(ctx context.Context) (uint64, error) {
	if p := r.point; p.What == PointRevision && (p.Seq == 0 || p.Seq > r.head.Revision) {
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
		return 0, core.WrapEngineError(r.Kind, r.ID, err)
	case seq == 0 && r.head.Base > 0:
		return 0, archiving.CompactedError(ctx, r.StoredLog, r.head.Base)
	case seq == 0:
		return 0, r.noPoint("no record of that revision exists")
	}
	return seq, nil
}

// notKept returns the error for a point that could not be computed because the data it needs was
// removed deliberately. It returns nil if err is nil or has another cause.
func (r *pointReader) notKept(ctx context.Context, seq uint64, err error) error {
	if err == nil || (!core.MayFallBack(err) && !errors.Is(err, savepoint.ErrNewer)) {
		return nil
	}
	// The base may have moved since the point was resolved.
	if err := r.loadHead(ctx); err != nil {
		return nil
	}
	if !core.MayFallBack(err) && !r.removed(ctx, seq) { // The newer release could read it.
		return nil
	}
	if seq >= r.head.Base {
		return r.discarded(seq)
	}
	if !savepoint.KeepsEvents(r.Kind.Strategy) {
		return r.noPoint("the SnapshotOnly strategy keeps only snapshots, and there is none at this point")
	}
	return archiving.CompactedError(ctx, r.StoredLog, r.head.Base)
}

// removed reports whether the state after record seq is known to have neither a record nor a snapshot.
func (r *pointReader) removed(ctx context.Context, seq uint64) bool {
	if seq >= r.head.Base {
		return false
	}
	s, err := r.Snapshot(ctx, seq)
	return s == nil && err == nil
}

// discarded returns an error if a recovery has discarded record seq.
func (r *pointReader) discarded(seq uint64) error {
	if g, ok := r.head.Gaps.At(seq); ok {
		return r.inGap(g)
	}
	return nil
}

func (r *pointReader) noPoint(why string) error {
	return fmt.Errorf("%w: %s", savepoint.ErrNoPoint, why) // the caller names machine and point
}

func (r *pointReader) inGap(g record.Gap) error {
	return fmt.Errorf("%w: %w", savepoint.ErrNoPoint, &savepoint.GapError{From: g.From, To: g.To})
}

func notRegistered(k *core.Kind) error {
	return fmt.Errorf("%w: kind %.60q is not registered", savepoint.ErrUnsupported, k.Name)
}
