package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// StoredText returns the point as a recovery report stores it. Unlike the result of String, it is
// part of the file format.
func (p Point) StoredText() string {
	switch p.What {
	case PointSeq:
		return fmt.Sprintf(record.PointSeq, p.Seq)
	case PointTime:
		return fmt.Sprintf(record.PointTime, p.At.UTC().Format(time.RFC3339Nano))
	case PointSnapshot:
		return fmt.Sprintf(record.PointSnapshot, p.Seq)
	case PointBeforeError:
		return record.PointBeforeError
	case PointBeforeLast:
		return record.PointBeforeLast
	case PointBeforeUndo:
		return record.PointBeforeUndo
	case PointRevision:
		return fmt.Sprintf(record.PointRevision, p.Seq)
	case PointRevisionName:
		return fmt.Sprintf(record.PointRevisionName, p.Name)
	}
	return record.PointLatest
}

func ReadAt(ctx context.Context, db *core.DB, a core.Address, p Point) (savepoint.Head, any, error) {
	start := time.Now()
	head, st, err := At(ctx, db, a.Kind, a.ID, p)
	db.Metrics.Read(core.OpAt, start, err)
	if err != nil {
		err = savepoint.Outwardf("%s %.60q at %s: %w", a.Kind.Name, a.ID, p, err)
	}
	return head, st, err
}

func notRegistered(k *core.Kind) error {
	return fmt.Errorf("%w: kind %.60q is not registered", savepoint.ErrUnsupported, k.Name)
}

// At returns the head and the state of a machine at a point. The state is a *State[S] whose Head
// field is not set.
func At(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (savepoint.Head, any, error) {
	h, r, err := RebuiltAt(ctx, db, k, id, p)
	if err != nil {
		return h, nil, err
	}
	return h, r.State, nil
}

var ErrDeletedAtPoint = fmt.Errorf("%w: the machine was deleted at or before the requested point", savepoint.ErrDeleted)

// RebuiltAt is like at, but returns all that is known about the rebuilt state.
func RebuiltAt(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (h savepoint.Head, r *core.RebuiltState, err error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return h, nil, err
	}
	if r, err = reachPlayed(ctx, db, k, id, p); err != nil {
		return h, nil, err
	}
	h = core.PublicHead(k, id, r.Seq, &r.Head)
	db.RenamePhase(k, &h, &r.State)
	h.Pos = r.Pos
	if h.Pos == 0 && r.Seq > 0 { // A snapshot does not store its position.
		env, pos, err := db.LogOf(k, id).Record(ctx, r.Seq)
		if err != nil {
			return h, nil, err
		}
		// An import gives a snapshot the phase of its record, which a newer version may have named.
		h.Pos = pos
		if pos > 0 && env.Reason == record.Migrated && !h.Upcast && !h.Deleted {
			if phase, err := db.PhaseOfRebuilt(k, id, &r.State); err == nil {
				h.Phase = phase
			}
		}
	}
	if r.Head.Deleted {
		return h, nil, ErrDeletedAtPoint
	}
	return h, r, nil
}

// Reach rebuilds the state of a machine at a point. It is rebuildAt without a limit on the replay,
// and without the details of failed attempts.
func Reach(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (*core.RebuiltState, error) {
	state, _, _, err := RebuildAt(ctx, db, k, id, p, 0)
	return state, err
}

// RebuildAt returns the state of a machine at a point, and the other results of [DB.rebuild].
func RebuildAt(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point, limit int) (state, best *core.RebuiltState, tried []report.Attempt, err error) {
	if p.What == PointLatest { // The rebuild finds the latest record itself.
		state, best, tried, err = db.Rebuild(ctx, k, id, engine.All, limit)
	} else {
		err = core.RetryRewritten(ctx, func() (err error) {
			r := &pointReader{db: db, StoredLog: db.LogOf(k, id), point: p}
			state, best, tried, err = r.rebuild(ctx, limit)
			return r.Explain(ctx, r.version, err)
		})
	}
	if err == nil && state.Stored.Number == 0 {
		return nil, nil, nil, core.NotFoundError(core.NewMachine(k, id))
	}
	return state, best, tried, err
}

// rebuild finds the point and rebuilds the state there. It returns ErrRewritten if the log was
// rewritten between those two steps, for example by a compaction.
func (r *pointReader) rebuild(ctx context.Context, limit int) (state, best *core.RebuiltState, tried []report.Attempt, err error) {
	seq, err := r.resolve(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	state, best, tried, err = r.db.RebuildOnce(ctx, r.Kind, r.ID, seq, limit)
	if notKept := r.notKept(ctx, seq, err); notKept != nil {
		return nil, nil, nil, notKept
	}
	if err == nil && state.Version() != r.version {
		return nil, nil, nil, core.ErrRewritten
	}
	return state, best, tried, err
}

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
		r.version = core.VersionOf(&head, &h)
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
	return 0, Compacted(ctx, r.StoredLog, r.head.Base)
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
// rebuilt.
func (r *pointReader) beforeFailure(ctx context.Context) (uint64, error) {
	if r.Kind.NewState == nil {
		return 0, notRegistered(r.Kind)
	}
	furthest, err := r.db.RebuildFromFile(ctx, r.Kind, r.ID)
	if err == nil {
		return 0, r.noPoint("no record has an error mark, and all records apply")
	}
	if core.IsOutage(err) {
		return 0, err
	}
	best, why := r.db.LongestValid(ctx, r.Kind, r.ID, 0, furthest)
	if core.IsOutage(why) {
		return 0, why
	}
	if why != nil || best == nil || best.State == nil {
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
		return 0, Compacted(ctx, r.StoredLog, r.head.Base)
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
	case p.What == PointRevision:
		return number == p.Seq
	case name == "":
		return strconv.FormatUint(number, 10) == p.Name
	}
	return name == p.Name
}

// notKept returns the error for a point that could not be rebuilt because the data it needs was
// removed deliberately. It returns nil if err is nil or has another cause.
func (r *pointReader) notKept(ctx context.Context, seq uint64, err error) error {
	if err == nil || !core.IsRebuildable(err) {
		return nil
	}
	// The base may have moved since the point was resolved.
	if err := r.loadHead(ctx); err != nil {
		return nil
	}
	if seq >= r.head.Base {
		return r.discarded(seq)
	}
	if !savepoint.KeepsEvents(r.Kind.Strategy) {
		return r.noPoint("the SnapshotOnly strategy keeps only snapshots, and there is none at this point")
	}
	return Compacted(ctx, r.StoredLog, r.head.Base)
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

func Revisions(ctx context.Context, db *core.DB, k *core.Kind, id string, yield func(savepoint.Head, error) bool) {
	log := db.PagesOf(k, id, core.EventRange{})
	give := func(e *core.LogEntry) error {
		return core.StopUnless((e.Gap == nil && e.Envelope.Revision == 0) || yield(revisionHead(log, e)))
	}
	log.Check = func(error) error { // once, for the revision at the base
		log.Check = nil
		if log.KnownBase() == 0 {
			return nil
		}
		base, err := log.Snapshot(ctx, log.ParsedHead.Base)
		if err != nil || base == nil || !base.Saved {
			return nil
		}
		return give(&core.LogEntry{Seq: base.Seq, Envelope: record.Envelope{Time: base.Updated, Version: base.Version,
			To: base.Phase, Revision: base.Revision, RevisionName: base.RevisionName}})
	}
	_, err := db.AwaitDurable(ctx, k, id)
	if err == nil {
		err = log.Each(ctx, give)
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(savepoint.Head{}, savepoint.Outwardf("revisions of %s %.60q: %w", k.Name, id, err))
	}
}

// revisionHead returns the head that the machine had after e, a record that saved a revision. If e
// is a gap in the log, it returns the gap as the error.
func revisionHead(log *core.LogPages, e *core.LogEntry) (savepoint.Head, error) {
	if e.Gap != nil {
		return savepoint.Head{Kind: log.Kind.Name, ID: log.ID, Seq: e.Gap.From}, e.Gap
	}
	h := core.PublicHead(log.Kind, log.ID, e.Seq, &record.Head{Phase: e.Envelope.To, Version: e.Envelope.Version, Created: log.ParsedHead.Created,
		Updated: e.Envelope.Time, Revision: e.Envelope.Revision, RevisionName: e.Envelope.RevisionName})
	h.Pos = e.Pos
	return h, nil
}

// savedRevision reports whether record seq of a machine saved a revision.
func savedRevision(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64) (saved bool, err error) {
	key := k.KeyOf(id)
	env, pos, err := db.LogAt(key).Record(ctx, seq)
	saved = env.Revision != 0
	if err == nil && pos == 0 {
		var base *record.Snapshot
		base, err = db.LogAt(key).Snapshot(ctx, seq)
		saved = base != nil && base.Saved
	}
	if err != nil {
		return false, core.WrapEngineError(k, id, err)
	}
	return saved, nil
}

// ReadStates implements DB.States.
func ReadStates(ctx context.Context, db *core.DB, kind, id string, p Point, yield func(savepoint.State[savepoint.Doc], error) bool) {
	head, err := States(ctx, db, db.Kinds.FindOrStub(kind), id, p, bridge.StoredOf(ctx), yield)
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(savepoint.State[savepoint.Doc]{Head: head}, savepoint.Outwardf("%.60s %.60q at %s: %w", kind, id, p, err))
	}
}

// States implements States. If the machine was deleted at the point, it returns the machine's head.
// If asked is not nil, it is filled in before each call of yield.
func States(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point, asked *bridge.Stored, yield func(savepoint.State[savepoint.Doc], error) bool) (deleted savepoint.Head, err error) {
	shape := ""
	if k.NewState != nil {
		shape = kindnote.ShapeOf(k.StateType)
	}
	give := func(head *savepoint.Head, enc []byte) error {
		enc = k.WithoutOrigin(enc)
		doc, err := core.Document(enc, shape)
		if err != nil {
			return core.Corrupt(k, id, "state", head.Seq, err)
		}
		if v, has := doc[core.ValueField]; has && v == nil && len(doc) == 1 && core.HasNames(shape) { // a nil map
			doc = nil
		}
		if asked != nil {
			asked.State = enc
		}
		if !yield(savepoint.State[savepoint.Doc]{Head: *head, Value: doc}, nil) {
			return engine.Stop
		}
		return nil
	}
	if k.NewState == nil {
		if server, ok := contract.As[statesServer](db.Engine); ok {
			if head, err := statesOfServer(ctx, db, server, k, id, p, give); !errors.Is(err, savepoint.ErrUnsupported) { // An older server does not support it.
				return head, err
			}
		}
		return storedStates(ctx, db, k, id, p, give)
	}
	start := time.Now()
	head, first, err := RebuiltAt(ctx, db, k, id, p)
	db.Metrics.Read(core.OpAt, start, err)
	if err != nil {
		return head, err
	}
	return savepoint.Head{}, StatesFrom(ctx, db, k, head, first, endAtDeletion, func(head *savepoint.Head, st any) error {
		enc, err := k.Encode(k.Value(st))
		if err != nil {
			return err
		}
		if asked != nil {
			asked.Typed = k.Value(st)
			asked.Type, asked.Copy = copier(k, asked.Typed, enc)
		}
		return give(head, enc)
	})
}

// endAtDeletion returns an error for a record that deletes its machine.
func endAtDeletion(e *core.LogEntry) error {
	if e.Envelope.Name == record.Deleted {
		return fmt.Errorf("%w: record %d deleted the machine", savepoint.ErrDeleted, e.Seq)
	}
	return nil
}

// copier returns the type in which the application holds a state, and a function that decodes enc
// into a new value of that type.
func copier(k *core.Kind, value any, enc []byte) (reflect.Type, func() (any, error)) {
	typ, convert := reflect.TypeOf(value), func(value any) (any, error) { return value, nil }
	if k.Patched != nil && !k.Patched.Untyped {
		typ, convert = k.Patched.Type, k.Patched.Game
	}
	return typ, func() (any, error) {
		st, err := k.Decode(enc)
		if err != nil {
			return nil, err
		}
		return convert(k.Value(st))
	}
}

// StatesFrom calls give with the state in from, and then with the state after each later record. If
// the log is rewritten concurrently, for example by a redaction, it continues with the states that
// the new log produces. It calls before with each record that it is about to apply.
func StatesFrom(ctx context.Context, db *core.DB, k *core.Kind, head savepoint.Head, from *core.RebuiltState, before func(*core.LogEntry) error, give func(*savepoint.Head, any) error) error {
	if err := give(&head, from.State); err != nil {
		return err
	}
	number := from.Stored.Number
	return core.RetryRewritten(ctx, func() (err error) {
		if from == nil {
			if from, err = reachPlayed(ctx, db, k, head.ID, AtSeq(head.Seq)); err != nil {
				return err
			}
			if from.Stored.Number != number {
				return core.ErrPurged
			}
		}
		err, from = statesAfter(ctx, db, k, &head, from, before, give), nil
		return err
	})
}

// statesAfter replays the records that follow the state from. After each record, it updates *head
// and calls give with the new state.
func statesAfter(ctx context.Context, db *core.DB, k *core.Kind, head *savepoint.Head, from *core.RebuiltState, before func(*core.LogEntry) error, give func(*savepoint.Head, any) error) error {
	r := from.Continue(k, head.ID)
	stored := db.LogOf(k, head.ID).Outcomes()
	var checked PlayedSpan
	log := db.PagesOf(k, head.ID, core.EventRange{After: head.Seq})
	log.Check = func(err error) error {
		switch {
		case err != nil:
			return core.WrapEngineError(k, head.ID, err)
		case log.Version.Number != from.Stored.Number:
			return core.ErrPurged
		case log.ParsedHead.Base > head.Seq:
			return Compacted(ctx, log.StoredLog, log.ParsedHead.Base)
		case log.Version != from.Version():
			return core.ErrRewritten
		}
		return nil
	}
	return log.Each(ctx, func(e *core.LogEntry) (err error) {
		if e.Gap != nil {
			return e.Gap
		}
		if err := before(e); err != nil {
			return err
		}
		if e.Seq > checked.Until && isEvent(&e.Envelope) && k.Patched == nil && !playedHere(db, k, e.Pos, e.Envelope.Version) {
			if checked, err = CheckPlayed(ctx, db, k, head.ID, e.Seq, from.Version()); err != nil {
				return err
			}
		}
		if copied := record.StateTailEnd(e.Envelope.Payload); e.Envelope.Name == record.Replaced && copied > 0 && k.Patched == nil { // See CheckPast.
			if _, err = CheckPlayed(ctx, db, k, head.ID, copied, from.Version()); err != nil {
				return err
			}
		}
		if end := checked.end; end == nil || end.Seq != e.Seq || r.Start(end) != nil {
			err = stored.Apply(ctx, &r, e.Seq, &e.Envelope)
		}
		if errors.As(err, new(core.ProgramFault)) {
			return core.Corrupt(k, head.ID, "event", e.Seq, err)
		} else if err != nil {
			return err
		}
		advanceHead(head, k, e)
		db.RenamePhase(k, head, &r.State)
		return give(head, r.State)
	})
}

// advanceHead updates h to be the machine's head after the record e.
func advanceHead(h *savepoint.Head, k *core.Kind, e *core.LogEntry) {
	if h.Seq == 0 {
		h.Created = core.TimeOf(e.Envelope.Time)
	}
	if e.Envelope.IsActivity() || h.Seq == 0 {
		h.Updated = core.TimeOf(e.Envelope.Time)
	}
	h.Seq = e.Seq
	h.Pos = e.Pos
	h.Phase = e.Envelope.To
	h.Version = savepoint.UnpackVersion(e.Envelope.Version)
	h.Upcast = k.Upcasts(e.Envelope.Version)
	if e.Envelope.Revision > 0 {
		h.Revision, h.RevisionName = e.Envelope.Revision, e.Envelope.RevisionName
	}
}

// storedStates calls give with each state of a machine that is stored in the file, starting with
// the latest one at or before p. These are the only states available for an unregistered kind. If
// the machine turns out to be deleted, the returned head describes the deletion.
func storedStates(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point, give func(*savepoint.Head, []byte) error) (savepoint.Head, error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return savepoint.Head{}, err
	}
	point := &pointReader{db: db, StoredLog: db.LogOf(k, id), point: p}
	to, err := point.resolve(ctx)
	if err != nil {
		return savepoint.Head{}, err
	}
	r := storedReader{db: db, kind: k, id: id, to: to, give: give}
	r.head, r.enc, r.lost = storedUpTo(ctx, db, k, id, to)
	switch {
	case errors.Is(r.lost, savepoint.ErrNoPoint) && to < point.head.Base:
		return savepoint.Head{}, Compacted(ctx, point.StoredLog, point.head.Base)
	case r.lost != nil && !errors.Is(r.lost, savepoint.ErrCorrupt) && !errors.Is(r.lost, savepoint.ErrNoPoint):
		return savepoint.Head{}, r.lost
	}
	if _, err := point.Walk(ctx, machinelog.Snapshots(engine.All).Raw(), func(e *machinelog.Entry) error {
		if e.Seq > to {
			r.later = append(r.later, e.Seq)
		}
		return nil
	}); err != nil {
		return savepoint.Head{}, core.WrapEngineError(k, id, err)
	}
	err = db.PagesOf(k, id, core.EventRange{After: r.head.Seq}).Each(ctx, func(e *core.LogEntry) error { return r.next(ctx, e) })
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
	db   *core.DB
	kind *core.Kind
	id   string
	to   uint64 // the point
	give func(*savepoint.Head, []byte) error

	head  savepoint.Head // of the latest stored state so far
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
	switch {
	case e.Gap == nil && e.Envelope.Name == record.Replaced && !record.IsStateTail(e.Envelope.Payload): // a StateTail cannot be read without Apply
		r.enc = e.Envelope.Payload
		r.lost = nil
		r.head.Deleted = false
	case e.Gap == nil && e.Envelope.Name == record.Deleted:
		r.enc = encodedNil
		r.lost = nil
		r.head.Deleted = true
	case e.Gap == nil && e.Envelope.Name == record.Marked && r.head.Seq == e.Seq-1 && r.lost == nil: // it changes nothing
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
	head, log := savepoint.Head{Kind: k.Name, ID: id}, db.LogOf(k, id)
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
	h := core.HeadOf(s)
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

// statesServer is an engine that reads the database of a running server.
type statesServer interface {
	States(ctx context.Context, kind, id string, m admin.Moment, fn func(admin.State) error) error
}

// statesOfServer asks a running server to rebuild the states of a machine, starting at point p, and
// calls give with each head and encoded state. It is used when db reads that server's database over
// the admin socket.
func statesOfServer(ctx context.Context, db *core.DB, server statesServer, k *core.Kind, id string, p Point, give func(*savepoint.Head, []byte) error) (head savepoint.Head, err error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return head, err
	}
	seq, _, err := ResolvePoint(ctx, db, k, id, p)
	if err != nil {
		return head, err
	}
	m := admin.Moment{Seq: seq, Set: p.What != PointLatest} // The server may have later records by then.
	err = server.States(ctx, k.Name, id, m, func(st admin.State) error {
		if err := json.Unmarshal(st.Head, &head); err != nil {
			return err
		}
		if head.Deleted && head.Behind == 0 {
			return ErrDeletedAtPoint
		}
		return give(&head, st.Encoded)
	})
	return head, err
}
