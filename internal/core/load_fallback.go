package core

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// fallBack continues a read whose attempt from the latest snapshot has failed with err, and lists
// the failures in res. It tries these starting points in order, and never skips an unreadable record:
//   - each older snapshot;
//   - the latest record that holds a full state, or begins a chain of recorded states;
//   - the result of New;
//   - the mirrors and, for Recover, the continuous backup.
func (a *attempt) fallBack(ctx context.Context, res *StateResult, err error) (*LoadedState, error) {
	f := failures{StateResult: res}
	seen := a.out.LogVersion() // by the attempt that has failed
	s, err := a.fromFile(ctx, &f, err)
	if err == nil {
		s.damaged = f.damaged
	}
	if err == nil || a.Mode >= FileOnly {
		return s, err
	}
	s, err = a.fromSources(ctx, res, a.log.Explain(ctx, seen, err))
	return s, a.db.MarkOutdated(ctx, a.Kind, a.ID, a.To == engine.All, err)
}

// failures collects the attempts of one read that did not reach its target.
type failures struct {
	*StateResult
	damaged []uint64 // the seqs of corrupt or missing snapshots
}

func (f *failures) add(a *attempt, err error) {
	f.damaged = append(f.damaged, a.out.damaged...)
	f.Furthest = Furthest(f.Furthest, a.out)
	f.Tried = append(f.Tried, report.Attempt{Source: a.out.Source, From: a.out.From, Good: a.out.Seq, Err: err.Error()})
}

// fromFile is the part of fallBack that needs only the file. If all attempts fail, it returns the
// first of these errors that applies:
//   - an outage, which ends the attempts;
//   - the cause of ctx, if ctx is done;
//   - the application's error, if its code failed during a replay from a snapshot;
//   - the error of the first attempt.
func (a *attempt) fromFile(ctx context.Context, f *failures, err error) (*LoadedState, error) {
	var first, fault error // the first error overall, and the first from the application
	state, err := a.skipUnreadable(ctx, a.To, err)
	for err != nil && MayFallBack(err) {
		f.add(a, err)
		if fault == nil && !IsDamaged(err) {
			fault = err
		}
		if first == nil {
			first = err
		}
		if a.out.From == 0 { // There is no older snapshot.
			break
		}
		state, err = a.fromReadable(ctx, a.out.From-1)
	}
	if err == nil || !MayFallBack(err) {
		return state, err
	}
	found, err := a.latestReplaced(ctx)
	if err == nil {
		if state, err = a.fromReplaced(ctx, found); err == nil {
			return state, nil
		}
		f.add(a, err)
	}
	f.FullStateErr = err
	independentOfNew := found.Record != nil && found.Record.Recorded()
	triesNew := savepoint.KeepsEvents(a.Kind.Strategy) && !IsDamagedHead(first) && !independentOfNew
	if !IsOutage(err) && ctx.Err() == nil && triesNew {
		if state, err = a.fromNew(ctx); err == nil {
			return state, nil
		}
		f.add(a, err)
	}
	if IsOutage(err) {
		return nil, err
	}
	// After an interruption, it is unknown whether the state can be read. Without a fault of the
	// application, an older snapshot might have worked.
	return nil, cmp.Or(context.Cause(ctx), fault, first)
}

// fromReadable is fromSnapshot, followed by skipUnreadable if that fails.
func (a *attempt) fromReadable(ctx context.Context, snapTo uint64) (*LoadedState, error) {
	state, err := a.fromSnapshot(ctx, snapTo, attemptOptions{})
	if err != nil {
		return a.skipUnreadable(ctx, snapTo, err)
	}
	return state, nil
}

// skipUnreadable repeats the attempt from the latest snapshot at or before snapTo, if err says that
// the application cannot read that snapshot or a record after it. This time it skips ahead to the
// latest record that holds a full state.
func (a *attempt) skipUnreadable(ctx context.Context, snapTo uint64, err error) (*LoadedState, error) {
	if !IsProgramError(err) {
		return nil, err
	}
	if a.startsAtStraySnapshot() && errors.Is(err, savepoint.ErrNewer) {
		return a.fromReadable(ctx, a.snap.Seq-1)
	}
	failed := a.out
	state, secondErr := a.fromSnapshot(ctx, snapTo, attemptOptions{skipToFullState: true})
	if !IsUnreadable(secondErr) { // It has succeeded, or was interrupted.
		return state, secondErr
	}
	a.out = failed // The first attempt got further.
	return nil, err
}

// replacedRecord is a machine's latest readable record that holds a full state (see
// record.Replaced), with the data from earlier records that a replay from there needs.
type replacedRecord struct {
	machinelog.Entry
	keys []KnownKey // from the records before it, latest first

	revision     uint64 // the latest revision saved before the record, or 0
	revisionName string
	ends         []uint64 // the earlier records for which EndsWrite is true
}

// latestReplaced starts a new attempt, and finds the latest readable record up to the target that
// holds a full state. fromReplaced continues the attempt from there.
func (a *attempt) latestReplaced(ctx context.Context) (found replacedRecord, err error) {
	a.start(record.SourceReplaced)
	ended := false // The backward walk has passed a deletion, so only the keys of Delete calls count.
	want := machinelog.Records(0, a.To).Backward(true).DespiteHead()
	head, err := a.log.Walk(ctx, want, func(e *machinelog.Entry) error {
		switch env := e.Record; {
		case found.Record == nil && e.Standalone():
			found.Entry = *e
			found.Bytes = bytes.Clone(e.Bytes)
			found.Record = new(e.KeepRecord())
		case found.Record != nil && env != nil:
			keyCounts := !ended || env.KeySum == DeletionSum
			if env.Key != "" && keyCounts {
				found.keys = append(found.keys, keyOfRecord(e.Seq, 0, env))
			} else if EndsWrite(env) {
				found.ends = append(found.ends, e.Seq)
			}
			if found.revision == 0 && env.Revision != 0 {
				found.revision, found.revisionName = env.Revision, strings.Clone(env.RevisionName)
			}
			ended = ended || env.Name == record.Deleted
		}
		return nil
	})
	if err == nil {
		err = a.setStored(head)
	}
	if err != nil {
		return found, err
	}
	if found.Record == nil || a.To < a.out.Latest.Base { // Records before the base are leftovers.
		return found, a.corrupt("event", 0, errors.New("no record with a full state is readable"))
	}
	if found.revision == 0 && a.out.Latest.Base > 0 && a.out.Latest.Revision > 0 {
		err = a.findRevision(ctx, &found)
	}
	return found, err
}

// findRevision sets found.revision, the latest revision saved before the record in found. It is
// needed when compaction has removed the record that saved this revision. It infers the number from
// the next revision in the log, or from the head if there is no later revision. The revision's name
// is known only in the latter case.
func (a *attempt) findRevision(ctx context.Context, found *replacedRecord) error {
	found.revision, found.revisionName = a.out.Latest.Revision, a.out.Latest.RevisionName
	want := machinelog.Records(found.Seq-1, a.stored.Seq)
	_, err := a.log.Walk(ctx, want, func(e *machinelog.Entry) error {
		if e.Record == nil || e.Record.Revision == 0 {
			return nil
		}
		found.revision, found.revisionName = e.Record.Revision-1, ""
		return engine.Stop
	})
	return err
}

// fromReplaced computes the state, starting at the record with a full state that latestReplaced has
// found.
func (a *attempt) fromReplaced(ctx context.Context, found replacedRecord) (*LoadedState, error) {
	a.out.From = found.Seq
	a.out.Head = record.Head{
		Created:      a.out.Latest.Created,
		Revision:     found.revision,
		RevisionName: found.revisionName,
	}
	for _, k := range slices.Backward(found.keys) {
		a.out.Keys = appendKey(a.out.Keys, k)
		if slices.Contains(found.ends, k.Seq+1) {
			extendKey(a.out.Keys, k.Seq+1)
		}
	}
	if err := a.followTimes(ctx, found.Seq-1); err != nil {
		return nil, err
	}
	if found.Seq == 1 && found.Record.Recorded() { // The head can confirm the entire log.
		a.replay.ChainFrom(0, record.Digest{})
	}
	if err := a.takeRecord(&found.Entry, found.Seq); err != nil {
		return nil, err
	}
	if err := a.replayRest(ctx, a.log, attemptOptions{}); err != nil {
		return nil, err
	}
	return a.result()
}

// followTimes reads the log up to record to, and sets the time fields in the attempt's head: when
// the machine was last active, and by how much its timer is postponed. An attempt that starts at a
// record with a full state needs this, because such a record contains neither value. Unreadable
// entries are skipped.
func (a *attempt) followTimes(ctx context.Context, to uint64) error {
	h := &a.out.Head
	base := a.out.Latest.Base
	want := machinelog.NewestSnapshot(base).AndRecords(to).DespiteHead()
	_, err := a.log.Walk(ctx, want, func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil:
		case e.IsSnapshot:
			h.Updated = e.Snapshot.Updated
			h.Timing = e.Snapshot.Timing
		default:
			h.FollowTime(e.Record)
		}
		return nil
	})
	return err
}

// fromNew computes the state from the result of New and all records. It is the last resort if the
// base of the log is corrupt. The application may have changed New since the first write, so the
// result is used only if it agrees with everything stored: the phases in each record, the state
// digests, and the digest of all records.
func (a *attempt) fromNew(ctx context.Context) (*LoadedState, error) {
	to := a.To
	defer func() { a.To = to }()
	a.To = engine.All // the head has the digest of all records
	state, err := a.replayFromNew(ctx)
	if err != nil || to >= a.stored.Seq {
		return state, err
	}
	a.To = to
	return a.replayFromNew(ctx)
}

// replayFromNew replays the records from the result of New up to the attempt's target, and checks
// each with compareRecord.
func (a *attempt) replayFromNew(ctx context.Context) (*LoadedState, error) {
	a.start(record.SourceNew)
	k := a.Kind
	enc, err := k.EncodeInitial()
	if err != nil {
		return nil, a.corrupt("state", 0, err)
	}
	again, err := k.EncodeInitial()
	if err != nil {
		return nil, a.corrupt("state", 0, err)
	}
	if !bytes.Equal(enc, again) && len(compare.Encoded(k, enc, again)) > 0 {
		return nil, a.corrupt("snapshot", 0, errors.New("the initial state is lost, and Kind.New cannot recreate it because New returns a different state each time"))
	}
	if err := a.replay.Begin(0, enc); err != nil {
		return nil, err
	}
	phase, err := a.db.PhaseOfLoaded(k, &a.replay.State)
	if err != nil {
		return nil, a.corrupt("state", 0, err)
	}
	a.out.enc = enc
	a.out.State = a.replay.State
	a.out.Head = record.Head{Phase: phase, Version: k.PackedVersion}
	a.prefix.extend(a, 0)
	a.replay.ChainFrom(0, record.Digest{})
	got, err := a.read(ctx, a.log, machinelog.Records(0, a.To), attemptOptions{compare: true})
	if err != nil {
		return nil, err
	}
	if err := a.setStored(got.head); err != nil {
		// Without the head its state cannot be trusted.
		a.out = &LoadedState{Source: a.out.Source, Stored: a.stored}
		return nil, err
	}
	h := &a.out.Latest
	switch {
	case h.Base > 0:
		return nil, a.corrupt("snapshot", h.Base, fmt.Errorf("cannot replay from Kind.New, because the log has no records before seq %d",
			h.Base+1))
	case got.stop == stopFailed:
		return nil, got.err
	case a.AssumedSeq > 0:
		return nil, a.corrupt("chain", a.out.Seq, errors.New("cannot replay from the start of the log: without the head, there is no way to verify that New still returns the machine's original initial state"))
	}
	if h.StateSeq == a.out.Seq {
		if err := a.compareState(h.State); err != nil {
			return nil, a.corrupt("state", a.out.Seq, err)
		}
	}
	a.out.Head.Created = h.Created
	if a.out.Seq == 0 {
		a.out.Head.Updated = h.Created
	}
	return a.result()
}

// compareRecord checks that the replay agrees with the phases and the state digest stored in e, the
// record that was just applied. before is the replay's phase before that record.
func (a *attempt) compareRecord(e *record.Envelope, before string) error {
	if a.Kind.Upcasts(e.Version) {
		return fmt.Errorf("the record was written by version %s of the kind, so there is no way to verify that New still returns the same initial state as in that version",
			savepoint.UnpackVersion(e.Version))
	}
	after, err := a.db.PhaseOfLoaded(a.Kind, &a.replay.State)
	if err != nil {
		return err
	}
	if e.From != before || e.To != after {
		return fmt.Errorf("in a replay from the state that New returns, this event goes from phase %q to %q, but it originally went from %q to %q",
			before, after, e.From, e.To)
	}
	return a.compareState(e.State)
}

// compareState returns an error if the replay's state does not match a stored state digest. It does
// nothing if the digest is zero, or was computed for a different shape of the state.
func (a *attempt) compareState(stored record.StateSum) error {
	if stored == (record.StateSum{}) || stored.Shape != a.Kind.Shape {
		return nil
	}
	enc, err := a.Kind.Encode(a.Kind.Value(a.replay.State))
	if err != nil {
		return err
	}
	if sum, err := SumState(a.Kind, enc); err != nil || sum != stored {
		return errors.Join(errors.New("a replay from the state that New returns does not match the stored state digest (a checksum of the original state)"), err)
	}
	return nil
}

// confirmByRecorded returns an error unless the replay's state leads to the one that e has recorded.
// Later states say nothing about the result of New, because they do not depend on the replay.
func (a *attempt) confirmByRecorded(e *machinelog.Entry) error {
	env := e.KeepRecord()
	replayed, err := a.replay.Rerun(e.Seq, &env)
	if err != nil {
		return err
	}
	stored := a.Kind.NewReplay(a.ID)
	if err := stored.Apply(e.Seq, &env); err != nil {
		return err
	}
	if same, _ := a.Kind.CompareCommon(replayed, stored.State, env.RecordedShape); !same {
		return errors.New("a replay from the state that New returns does not match the recorded state")
	}
	return nil
}
