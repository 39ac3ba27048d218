package core

import (
	"bytes"
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/delta"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// With Kind.Recorded, the record of an event holds the state after it, and that state is the truth.
// Package record describes how it is stored. The invariants here are:
//
//   - Kind.Recorded decides only what is written. Reads follow the records.
//   - Only Replay.Reapply, Replay.Rerun and Kind.ApplyAlone run the Apply of a recorded event.
//   - Neither a machine's tail nor a record.StateTail contains a recorded event.

// RecordedAt is like [machinelog.Entry.RecordedState], but its error names the corrupt part of the log.
func (l StoredLog) RecordedAt(e *machinelog.Entry, before []byte) ([]byte, error) {
	state, err := e.RecordedState(before)
	switch {
	case err == nil:
		return state, nil
	case e.Err != nil:
		return nil, l.Lost(e)
	case e.IsSnapshot:
		return nil, Corrupt(l.Kind, l.ID, "snapshot", e.Seq, err)
	}
	return nil, Corrupt(l.Kind, l.ID, "event", e.Seq, err)
}

// RecordedSnapshot returns a snapshot of the recorded state after record seq, in its stored form. It
// needs none of the application's code, so it works for any version. With Kind.Recorded, the full
// state of an undo or a save counts too. It returns nil if there is no such state, if that has
// another version than the record, or if corruption keeps it from following from the closest
// snapshot.
func (l StoredLog) RecordedSnapshot(ctx context.Context, seq uint64) (*record.Snapshot, error) {
	return l.recordedSnapshotAfter(ctx, nil, seq)
}

// recordedSnapshotAfter is like RecordedSnapshot, but starts at the snapshot from, unless that is nil.
func (l StoredLog) recordedSnapshotAfter(ctx context.Context, from *record.Snapshot, seq uint64) (*record.Snapshot, error) {
	var r LoadedState
	start := func() (err error) {
		r.startAt(from)
		r.recorded, err = from.RecordedState()
		return err
	}
	want := machinelog.NewestSnapshot(seq).AndRecords(seq)
	if from != nil {
		if start() != nil {
			return nil, nil
		}
		want = machinelog.Records(from.Seq, seq)
	}
	var version uint64 // of r.enc, the state in the latest record that has changed it
	var deltas delta.Follower
	_, err := l.Walk(ctx, want.Consecutive(), func(e *machinelog.Entry) (err error) {
		switch env := e.Record; {
		case e.Err != nil || (from == nil && !e.IsSnapshot):
			return engine.Stop
		case e.IsSnapshot:
			from = e.KeepSnapshot()
			err = start()
		case env.Recorded():
			r.recorded, err = deltas.Next(r.recorded, env.Delta)
			r.enc, r.shape, version = r.recorded, env.RecordedShape, env.Version
		case !env.KeepsState():
			r.recorded, r.enc = nil, nil
			if e.Whole() && l.Kind.Recorded && !record.IsStateTail(env.Payload) {
				r.enc, r.shape, version = bytes.Clone(env.Payload), env.State.Shape, env.Version
			}
		}
		if err != nil {
			return engine.Stop
		}
		if !e.IsSnapshot {
			r.follow(e.Seq, e.Record, len(e.Bytes))
			r.Head.Digest = r.Head.Digest.Next(e.Bytes)
			r.newer = e.Record.Newer
		}
		r.Seq = e.Seq
		return nil
	})
	switch {
	case err != nil || r.Seq != seq:
		return nil, WrapEngineError(l.Kind, l.ID, err)
	case r.recorded != nil && from.Seq == seq:
		return from, nil
	case r.enc == nil || version != r.Head.Version:
		return nil, nil
	}
	s := r.Snapshot(NewMachine(l.Kind, l.ID), r.enc)
	s.Version = version
	s.Shape = r.shape
	return s, nil
}

// Recorded returns the replay's state as it was recorded, in the version of its event. It returns
// nil if the state is not a recorded one. The caller must not modify the bytes.
func (r *Replay) Recorded() []byte { return r.recorded }

// applyRecorded takes the state that the event e has recorded.
func (r *Replay) applyRecorded(seq uint64, e *record.Envelope) (err error) {
	if r.recorded, err = e.RecordedAfter(r.recorded); err != nil {
		return err
	}
	_, err = r.decodeRecorded(seq, e.Version)
	return err
}

// NextRecorded is like [Replay.Next] for a recorded event, whose delta the caller has applied: state
// is the result.
func (r *Replay) NextRecorded(e *machinelog.Entry, state []byte) error {
	if r.Converted != nil {
		r.ContinueAs(0)
	}
	r.recorded = state
	if _, err := r.decodeRecorded(e.Seq, e.Record.Version); err != nil {
		return Corrupt(r.kind, r.id, "event", e.Seq, fmt.Errorf("record %d (%s): %w", e.Seq, e.Record.Name, err))
	}
	return r.Pass(e)
}

// BeginRecorded continues the replay from state, which its latest record has recorded in the kind's
// own version. It is for a caller that has followed the deltas itself.
func (r *Replay) BeginRecorded(state []byte) error {
	r.recorded = state
	_, err := r.decodeRecorded(r.Seq, r.kind.PackedVersion)
	return err
}

// decodeRecorded sets r.State from r.recorded, and returns its encoding for the kind's version.
func (r *Replay) decodeRecorded(seq, version uint64) ([]byte, error) {
	enc, st, err := r.Upcaster().Live(seq, version, r.recorded)
	if err != nil {
		return nil, err
	}
	r.State = st
	r.Converted = nil
	r.FirstApplied = 0
	r.unwalked = false
	return enc, nil
}

// Rerun returns what today's Apply makes of the replay's state and the recorded event e, which
// comes next. It uses up r.State, so the caller must then apply e or abandon the replay.
func (r *Replay) Rerun(seq uint64, e *record.Envelope) (st any, err error) {
	again := r.kind.NewReplay(r.id)
	again.Reapply = true
	again.State = r.State
	again.unwalked = r.unwalked
	again.OlderBranch = r.OlderBranch
	err = again.Apply(seq, e)
	return again.State, err
}
