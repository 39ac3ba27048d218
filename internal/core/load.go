package core

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// rebuildTarget specifies the state to rebuild, and the limits for doing so.
type rebuildTarget struct {
	kind       *Kind
	id         string
	to         uint64       // rebuild the state after this record; engine.All = the latest
	limit      int          // how many records may be replayed; 0 = no limit
	assumedSeq uint64       // the seq to assume if the head is corrupt; 0 = a corrupt head is an error
	prefix     *validPrefix // tracks the last valid state; or nil
	unchecked  bool         // the caller expects that the latest state may differ from its digest
}

// RebuiltState is a machine's state at one point, rebuilt from stored data.
type RebuiltState struct {
	Stored engine.Head // as the engine returned it; Number 0 = there is no such machine
	Latest record.Head // parsed from Stored

	Seq  uint64
	Pos  uint64
	Head record.Head // at Seq
	Keys []KnownKey

	migrated bool          // a migration or a rollback wrote record Seq, or its snapshot
	newer    *record.Newer // of record Seq

	FirstApplied uint64 // as in Replay
	// TailEnd is the last event of the record.StateTail that the replay started from, or 0.
	// FirstApplied does not count the events of that tail.
	TailEnd  uint64
	recorded []byte      // as in Replay
	unwalked bool        // as in Replay
	branch   OlderBranch // as in Replay

	standIn bool // the machine is deleted, and State is the result of New because its state is unreadable

	State  any    // *State[S]; nil until there is a state to start at
	enc    []byte // the encoded state at encSeq
	encSeq uint64
	tail   Tail // the records after encSeq

	Source   string // where the replay started: "snapshot", "new", "replaced", or the name of a source
	From     uint64 // the seq of that snapshot or record
	shape    uint32 // of the state in that snapshot; 0 if unknown
	Replayed int    // records

	damaged []uint64 // the snapshots that the next write to the machine repairs
}

// LogVersion returns the version of the log that the state was rebuilt from. It is zero if the head
// could not be read.
func (r *RebuiltState) LogVersion() LogVersion {
	if r.Stored.Err != nil || !record.IsHeadToken(r.Stored.Token, r.Latest.Digest) {
		return LogVersion{}
	}
	return LogVersionOf(&r.Stored, &r.Latest)
}

// ExternalSource returns the name of the external source that the state was rebuilt from, or "" if
// the file sufficed.
func (r *RebuiltState) ExternalSource() string {
	switch r.Source {
	case record.SourceSnapshot, record.SourceNew, record.SourceReplaced:
		return ""
	}
	return r.Source
}

// Continue returns a replay that applies further records of the machine to r's state.
func (r *RebuiltState) Continue(k *Kind, id string) Replay {
	return Replay{
		kind:        k,
		id:          id,
		State:       r.State,
		recorded:    r.recorded,
		unwalked:    r.unwalked,
		OlderBranch: r.branch,
	}
}

// Storable reports whether a replay may start from an encoding of r's state. It may not if the
// state only stands in for an unreadable one, or violates the application's Kind.Normalized.
func (r *RebuiltState) Storable(k *Kind, id string) bool {
	if r.standIn {
		return false
	}
	return !r.unwalked || k.checkDeclaration(id, nil, k.Value(r.State))
}

// rebuildResult is the combined result of all attempts to rebuild one state; see attempt.
type rebuildResult struct {
	state *RebuiltState    // nil if no attempt reached the target
	best  *RebuiltState    // the furthest good state of all attempts; nil if no attempt had one
	tried []report.Attempt // the attempts that failed, in order
	start LogVersion       // as the first failed attempt saw it

	damaged     []uint64 // the seqs of corrupt or missing snapshots
	replacedErr error    // why the attempt from a replaced record failed; nil if there was none
}

// withState returns r with the state of the attempt that reached the target.
func (r rebuildResult) withState(state *RebuiltState) rebuildResult {
	r.state, r.best = state, state
	if state != nil {
		state.damaged = r.damaged
	}
	return r
}

// addFailure records an attempt that did not reach the target.
func (r *rebuildResult) addFailure(a *attempt, err error) {
	r.damaged = append(r.damaged, a.out.damaged...)
	r.best = Furthest(r.best, a.out)
	r.tried = append(r.tried, report.Attempt{
		Source: a.out.Source,
		From:   a.out.From,
		Good:   a.out.Seq,
		Err:    err.Error(),
	})
}

// Rebuild returns the state right after record to, or the latest state if to is engine.All. Every
// read of a point uses it. It replays from the latest good snapshot at or before the point. If that
// fails, it tries these starting points in order:
//   - each older snapshot;
//   - the latest record that holds a full state (a "replaced record"; see record.Replaced),
//     or that begins a chain of recorded states;
//   - the result of New;
//   - the mirrors and, for Recover, the continuous backup.
//
// Rebuild never skips an unreadable record, and it starts over if the log is rewritten while it
// reads. best is the good state with the highest seq that any attempt reached, and tried lists the
// attempts that failed.
func (db *DB) Rebuild(
	ctx context.Context, k *Kind, id string, to uint64, limit int,
) (r, best *RebuiltState, tried []report.Attempt, err error) {
	res, err := db.rebuildFor(ctx, rebuildTarget{kind: k, id: id, to: to, limit: limit})
	return res.state, res.best, res.tried, err
}

// RebuildUnchecked is like Rebuild, but does not report a state that differs from its digest.
func (db *DB) RebuildUnchecked(ctx context.Context, k *Kind, id string, to uint64) (*RebuiltState, error) {
	res, err := db.rebuildFor(ctx, rebuildTarget{kind: k, id: id, to: to, unchecked: true})
	return res.state, err
}

// RebuildOnce is like Rebuild, but returns ErrRewritten instead of starting again.
func (db *DB) RebuildOnce(
	ctx context.Context, k *Kind, id string, to uint64, limit int,
) (r, best *RebuiltState, tried []report.Attempt, err error) {
	res, err := db.rebuildTargetOnce(ctx, rebuildTarget{kind: k, id: id, to: to, limit: limit})
	return res.state, res.best, res.tried, err
}

// rebuildFor rebuilds t, and starts again if the log is rewritten concurrently.
func (db *DB) rebuildFor(ctx context.Context, t rebuildTarget) (res rebuildResult, err error) {
	err = RetryRewritten(ctx, func() (err error) {
		res, err = db.rebuildTargetOnce(ctx, t)
		return err
	})
	return res, err
}

// rebuildTargetOnce rebuilds t from the file or, failing that, from the sources.
func (db *DB) rebuildTargetOnce(ctx context.Context, t rebuildTarget) (rebuildResult, error) {
	res, err := db.tryInOrder(ctx, t)
	if err != nil {
		err = db.LogOf(t.kind, t.id).Explain(ctx, res.start, err)
		state, err := db.fromSources(ctx, t, &res, err)
		if err != nil {
			return res, db.MarkOutdated(ctx, t.kind, t.id, t.to == engine.All, err)
		}
		res.state, res.best = state, state
	}
	if !t.unchecked {
		db.checkLatest(ctx, t.kind, t.id, res.state)
	}
	return res, nil
}

// tryInOrder makes attempts until one reaches the target: from each snapshot, latest first, then
// from the latest record that holds a full state, then from the result of New. If all attempts
// fail, it returns the first of these errors that applies:
//   - an outage, which ends the attempts;
//   - the cause of ctx, if ctx is done;
//   - the application's error, if its code failed during a replay from a snapshot;
//   - the error of the first attempt.
func (db *DB) tryInOrder(ctx context.Context, t rebuildTarget) (res rebuildResult, err error) {
	a := newAttempt(db, t)
	defer a.free()
	var first, fault error // the first error overall, and the first from the application
	snapTo := t.to
	for {
		state, err := a.fromSnapshotOf(ctx, snapTo)
		if err == nil {
			return res.withState(state), nil
		}
		if !IsRebuildable(err) {
			return res, err
		}
		res.addFailure(a, err)
		if fault == nil && !IsDamaged(err) {
			fault = err
		}
		if first == nil {
			first = err
			res.start = a.out.LogVersion()
		}
		if a.out.From == 0 { // there is no older snapshot
			break
		}
		snapTo = a.out.From - 1
	}
	found, err := a.latestReplaced(ctx)
	if err == nil {
		var state *RebuiltState
		if state, err = a.fromReplaced(ctx, found); err == nil {
			return res.withState(state), nil
		}
		res.addFailure(a, err)
	}
	res.replacedErr = err
	if IsOutage(err) {
		return res, err
	}
	independentOfNew := found.Record != nil && found.Record.Recorded()
	triesNew := savepoint.KeepsEvents(t.kind.Strategy) && !IsDamagedHead(first) && !independentOfNew
	if ctx.Err() == nil && triesNew {
		state, err := a.fromNew(ctx)
		if err == nil {
			return res.withState(state), nil
		}
		res.addFailure(a, err)
		if IsOutage(err) {
			return res, err
		}
	}
	if ctx.Err() != nil {
		// The attempt was interrupted, so it is unknown whether the state can be rebuilt.
		return res, context.Cause(ctx)
	}
	if fault != nil { // Without this fault, an older snapshot might have worked.
		return res, fault
	}
	return res, first
}

// fromSnapshotOf makes an attempt from the latest snapshot at or before snapTo. If the application
// cannot read that snapshot or a record after it, fromSnapshotOf tries again. The second attempt
// skips ahead from the snapshot to the latest record that holds a full state.
func (a *attempt) fromSnapshotOf(ctx context.Context, snapTo uint64) (*RebuiltState, error) {
	state, err := a.fromSnapshot(ctx, snapTo, attemptOptions{})
	if err == nil || !IsProgramError(err) {
		return state, err
	}
	s := &a.snap
	atLatestRecord := s.Seq > 0 && s.Seq == a.stored.Seq
	newerThanHead := s.Version > a.out.Latest.Version
	if atLatestRecord && newerThanHead && errors.Is(err, savepoint.ErrNewer) {
		// Up to 0.2.0, a Rebuild by a newer version left such a snapshot.
		return a.fromSnapshotOf(ctx, s.Seq-1)
	}
	failed := a.out
	state, secondErr := a.fromSnapshot(ctx, snapTo, attemptOptions{skipToFullState: true})
	if secondErr == nil || IsOutage(secondErr) {
		return state, secondErr
	}
	a.out = failed // The first attempt got further.
	return nil, err
}

// Furthest returns whichever of a and b has the greater seq. It ignores a nil argument, and b if it
// has no state.
func Furthest(a, b *RebuiltState) *RebuiltState {
	if b == nil || b.State == nil {
		return a
	}
	if a != nil && a.Seq >= b.Seq {
		return a
	}
	return b
}
