package core

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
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
	Latest record.Head // parsed from stored

	Seq  uint64
	Pos  uint64
	Head record.Head // at seq
	Keys []KnownKey

	migrated bool          // a migration or a rollback wrote record seq, or its snapshot
	newer    *record.Newer // of record seq

	FirstApplied uint64      // as in replay
	TailEnd      uint64      // the last event of the record.StateTail that it started from, or 0; applied does not count those
	unwalked     bool        // as in replay
	branch       OlderBranch // as in replay

	standIn bool // the machine is deleted, and st is the result of New because its state is unreadable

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

// Version returns the version of the log that the state was rebuilt from. It is zero if the head
// could not be read.
func (r *RebuiltState) Version() LogVersion {
	if r.Stored.Err != nil || !record.IsHeadToken(r.Stored.Token, r.Latest.Digest) {
		return LogVersion{}
	}
	return VersionOf(&r.Stored, &r.Latest)
}

// ExternalSource returns the name of the external source that the state was rebuilt from, or "" if
// the file sufficed.
func (r *RebuiltState) ExternalSource() string {
	if r.Source == record.SourceSnapshot || r.Source == record.SourceNew || r.Source == record.SourceReplaced {
		return ""
	}
	return r.Source
}

// Continue returns a replay that applies further records of the machine to r's state.
func (r *RebuiltState) Continue(k *Kind, id string) Replay {
	return Replay{kind: k, id: id, State: r.State, unwalked: r.unwalked, OlderBranch: r.branch}
}

// Storable reports whether a replay may start from an encoding of r's state. It may not if the state
// only stands in for an unreadable one, or violates Kind.Normalized.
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

// Rebuild returns the state right after record to, or the latest state if to is engine.All. Every
// read of a point uses it. It replays from the latest good snapshot at or before the point. If that
// fails, it tries these starting points in order:
//   - each older snapshot;
//   - the latest record that holds a full state (a "replaced record"; see Replaced);
//   - the result of New;
//   - the mirrors and, for Recover, the continuous backup.
//
// rebuild never skips an unreadable record, and it starts over if the log is rewritten while it
// reads. best is the good state with the highest seq that any attempt reached, and tried lists the
// attempts that failed.
func (db *DB) Rebuild(ctx context.Context, k *Kind, id string, to uint64, limit int) (r, best *RebuiltState, tried []report.Attempt, err error) {
	res, err := db.rebuildFor(ctx, rebuildTarget{kind: k, id: id, to: to, limit: limit})
	return res.state, res.best, res.tried, err
}

// RebuildUnchecked is like rebuild, but does not report a state that differs from its digest.
func (db *DB) RebuildUnchecked(ctx context.Context, k *Kind, id string, to uint64) (*RebuiltState, error) {
	res, err := db.rebuildFor(ctx, rebuildTarget{kind: k, id: id, to: to, unchecked: true})
	return res.state, err
}

func (db *DB) rebuildFor(ctx context.Context, t rebuildTarget) (res rebuildResult, err error) {
	err = RetryRewritten(ctx, func() (err error) {
		res, err = db.rebuildTargetOnce(ctx, t)
		return err
	})
	return res, err
}

// RebuildOnce is like Rebuild, but returns ErrRewritten instead of starting again.
func (db *DB) RebuildOnce(ctx context.Context, k *Kind, id string, to uint64, limit int) (r, best *RebuiltState, tried []report.Attempt, err error) {
	res, err := db.rebuildTargetOnce(ctx, rebuildTarget{kind: k, id: id, to: to, limit: limit})
	return res.state, res.best, res.tried, err
}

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
			res.start = a.out.Version()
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
	if ctx.Err() == nil && savepoint.KeepsEvents(t.kind.Strategy) && !DamagedHead(first) {
		state, err := a.fromNew(ctx)
		if err == nil {
			return res.withState(state), nil
		}
		res.addFailure(a, err)
		if IsOutage(err) {
			return res, err
		}
	}
	if ctx.Err() != nil { // The attempt was interrupted, so it is unknown whether the state can be rebuilt.
		return res, context.Cause(ctx)
	}
	if fault != nil { // Without this fault, an older snapshot might have worked.
		return res, fault
	}
	return res, first
}

// IsOutage reports whether err means that the engine or the key store did not respond. That says
// nothing about the machine that was being read.
func IsOutage(err error) bool {
	noResponse := errors.Is(err, savepoint.ErrUnavailable) || KeyStoreFailed(err)
	return noResponse && !IsRebuildable(err)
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
		return a.fromSnapshotOf(ctx, s.Seq-1) // Up to 0.2.0, a Rebuild by a newer version left such a snapshot.
	}
	failed := a.out
	state, secondErr := a.fromSnapshot(ctx, snapTo, attemptOptions{skipToFullState: true})
	if secondErr == nil || IsOutage(secondErr) {
		return state, secondErr
	}
	a.out = failed // The first attempt got further.
	return nil, err
}

// fromSources rebuilds a state with the help of a mirror or the backup, after the rebuild from the
// file has failed with err. It uses the first source that has the missing data, and returns err if
// none does, or an outage if one interrupts it. Sources are consulted only for corruption; if the
// application cannot apply a record, the application must be fixed.
func (db *DB) fromSources(ctx context.Context, t rebuildTarget, res *rebuildResult, err error) (*RebuiltState, error) {
	sourceMayHelp := len(db.Sources) > 0 && IsDamaged(err) && !DamagedHead(err)
	if !sourceMayHelp || ctx.Err() != nil {
		return nil, err
	}
	a := newAttempt(db, t)
	defer a.free()
	for _, s := range db.Sources {
		state, err := fromSource(ctx, a, s)
		if err == nil {
			if m, ok := s.(mirrors.Source); ok {
				m.CountRebuilt()
			}
			db.Log.Warn("a machine cannot be rebuilt from the file, so it was rebuilt from a "+s.Name()+": call Store.Recover to store the result", "kind", t.kind.Name, "id", t.id, "seq", state.Seq)
			return state, nil
		}
		if IsOutage(err) {
			return nil, err
		}
		res.tried = append(res.tried, report.Attempt{Source: s.Name(), From: a.out.From, Good: a.out.From, Err: err.Error()})
	}
	return nil, err
}

// fromSource rebuilds a state from a mirror or the backup. It starts at the source's snapshot,
// applies the source's later records, and then the remaining records from the file. The digest of
// all records must match the machine's head. That proves that the snapshot belongs to this machine,
// and not to an earlier one with the same ID.
func fromSource(ctx context.Context, a *attempt, s Source) (*RebuiltState, error) {
	a.start(s.Name())
	head, err := a.log.Walk(ctx, machinelog.Range{}.DespiteHead(), nil)
	if err == nil {
		err = a.setStored(head)
	}
	if err != nil {
		return nil, err
	}
	c, err := s.Find(ctx, a.kind.StoredName, a.id, a.lastSeq())
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.New("it has no snapshot of the machine")
	}
	if err == nil {
		c.Snapshot, err = a.db.OpenSnapshot(ctx, a.log.Key, c.Snapshot)
	}
	if err != nil { // Not wrapped: a source that fails is no outage of the database.
		return nil, fmt.Errorf("%v", err)
	}
	if err = a.fromCopy(ctx, c); err == nil {
		err = proveChain(ctx, a)
	}
	if err != nil {
		return nil, err
	}
	return a.result()
}

// fromCopy replays the snapshot and the records in c, which come from a source, and then the file's
// later records up to the attempt's target.
func (a *attempt) fromCopy(ctx context.Context, c *machinelog.Copy) error {
	got, err := a.read(ctx, a.log.In(c), machinelog.NewestSnapshot(a.lastSeq()), attemptOptions{})
	switch {
	case err != nil:
	case got.stop == stopFailed:
		err = got.err
	case got.stop == stopOlder && len(c.Records) == 0:
		return a.fromOlder(ctx)
	case got.stop == stopOlder:
		err = a.startAtSnapshot()
	}
	if err == nil {
		err = a.replayRest(ctx, a.log.In(c), attemptOptions{})
	}
	if err != nil {
		return err
	}
	return a.replayRest(ctx, a.log, attemptOptions{keepTail: true})
}

// proveChain verifies an attempt that has stopped at an earlier point than the latest record. It
// extends the attempt's digest over the remaining records, and compares the result with the digest
// in the head. If the attempt has reached the latest record, attempt.result makes that comparison
// instead.
func proveChain(ctx context.Context, a *attempt) error {
	if a.out.Seq >= a.stored.Seq {
		return nil
	}
	var r Replay
	r.ChainFrom(a.out.Seq, a.out.Head.Digest)
	err := r.Run(ctx, a.log, r.UpTo(a.stored.Seq).Raw(), r.Pass)
	switch {
	case IsDamaged(err):
		return fmt.Errorf("%w: because of this corruption, the snapshot from the mirror or backup cannot be verified to belong to this machine", err)
	case err == nil && r.chain.At() != a.out.Latest.Digest:
		return a.corrupt("chain", r.Seq, errors.New("the snapshot belongs to a different machine, or to an earlier one with the same ID"))
	}
	return err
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
	r.tried = append(r.tried, report.Attempt{Source: a.out.Source, From: a.out.From, Good: a.out.Seq, Err: err.Error()})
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
