package verification

import (
	"bytes"
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/delta"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Verifier follows the recorded states apart from its replay, so that it also finds a delta that
// does not fit among the records that the replay skips.

// followRecorded advances v.recorded past a record.
func (v *Verifier) followRecorded(e *machinelog.Entry) (err error) {
	v.recorded, err = v.DB.LogOf(v.Kind, v.Machine.ID).RecordedAt(e, v.recorded)
	return err
}

// maySkip reports whether the state that e has recorded need not be decoded. Nothing may be compared
// with it, and decoding must be certain to succeed: the same type has encoded it, without running
// the application's code, and the delta's checksum confirms its bytes.
func (v *Verifier) maySkip(e *machinelog.Entry) bool {
	k, env := v.Kind, e.Record
	background := !v.strict && v.Trial == nil && !v.Compacts
	if !background || !env.Recorded() || v.unreadable {
		return false
	}
	ownType := env.Version == k.PackedVersion && env.RecordedShape == k.Shape && k.Shape != 0
	compared := e.Seq == v.Live.seq || e.Seq == v.Head.StateSeq || env.State != (record.StateSum{})
	return ownType && !compared && !k.Untyped() && !k.SelfCoded()
}

// skipRecorded advances v.recorded and the replay past the recorded event e, without decoding.
func (v *Verifier) skipRecorded(e *machinelog.Entry) error {
	state, err := v.deltas.Next(v.recorded, e.Record.Delta)
	if err != nil {
		return core.Corrupt(v.Kind, v.Machine.ID, "event", e.Seq, err)
	}
	v.skipped = true
	v.recorded = state
	v.upcast = false
	v.rulesMet = rulesMet{}
	v.differs = false
	return v.replay.Pass(e)
}

// decodeSkipped brings the replay's state up to date, if the latest recorded state was skipped.
func (v *Verifier) decodeSkipped() error {
	if !v.skipped {
		return nil
	}
	v.skipped = false
	v.recorded = bytes.Clone(v.recorded) // It is in the memory of v.deltas.
	if err := v.replay.BeginRecorded(v.recorded); err != nil {
		return core.Corrupt(v.Kind, v.Machine.ID, "event", v.replay.Seq, err)
	}
	return nil
}

// followFrom sets v.recorded from a snapshot. If the replay has reached s, both must have the same
// bytes, because the next delta has to fit either.
func (v *Verifier) followFrom(s *record.Snapshot) error {
	state, err := s.RecordedState()
	bothKnown := v.replay.Seq == s.Seq && state != nil && v.recorded != nil
	if bothKnown && !bytes.Equal(state, v.recorded) {
		err = fmt.Errorf("record %d has another state: %w", s.Seq, delta.ErrMisfit)
	}
	if err != nil {
		return core.Corrupt(v.Kind, v.Machine.ID, "snapshot", s.Seq, err)
	}
	v.recorded = state
	return nil
}

// nextRecorded continues the replay from the state that the event e has recorded.
func (v *Verifier) nextRecorded(ctx context.Context, e *machinelog.Entry) error {
	move, err := v.rerun(e)
	if err != nil {
		return err
	}
	err = v.replay.NextRecorded(e, v.recorded)
	v.unreadable = core.IsUnknownVersion(err)
	if v.unreadable {
		return v.replay.Pass(e)
	}
	if err == nil && move != nil {
		err = v.compareMove(ctx, move)
	}
	v.upcast = v.Kind.Upcasts(e.Record.Version)
	v.rulesMet = rulesMet{}
	v.differs = false
	return err
}
