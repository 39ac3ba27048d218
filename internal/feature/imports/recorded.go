package imports

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// recorded reports whether the record is an event with the state after it.
func (d importer) recorded() bool { return d.r.RecordedState != nil }

// importRecorded adds an event with the state that it has recorded, whatever its Apply gives.
func (d importer) importRecorded(env *record.Envelope) error {
	k, r := d.Machine.Kind, d.r
	if !k.ReplaysApply() {
		return fmt.Errorf("%w: kind %q cannot store the recorded state of an event: import it with a strategy that keeps events",
			savepoint.ErrUnsupported, k.Name)
	}
	unreachable := d.detached() // by a replay
	follows := !unreachable && r.Unknown == nil && !k.Upcasts(d.Head.Version)
	st, enc, err := d.stateOf(d.Seq+1, env.Version, r.RecordedState)
	if err != nil {
		return err
	}
	readable := r.Unknown == nil
	env.Seed = r.Seed
	r.Differs = follows && readable && d.contradicts(env, enc)
	d.SetLive(st)
	current := readable && env.Version == k.PackedVersion
	state := r.RecordedState
	if readable && !k.Upcasts(env.Version) {
		if state, env.RecordedShape, err = d.storedForm(enc); err != nil {
			return err
		}
	}
	env.To = r.To
	if current {
		if err := d.completeEvent(env); err != nil {
			return err
		}
	}
	if err := d.sumKey(env.Name, env.Payload); err != nil {
		return err
	}
	if err := d.AppendRecorded(env, state); err != nil {
		return err
	}
	d.SetEncoded(enc)
	switch {
	case unreachable:
		d.StateSnapshot(env.Version, state, record.Restored, nil)
	case !current:
		d.SnapshotRecordedIfDue()
	}
	if !readable {
		return nil
	}
	return d.checkStoredPhase()
}

// contradicts reports whether the event in env leads to another state than the recorded one, whose
// own encoding is enc. Either of them may have been edited. It uses up the live state.
func (d importer) contradicts(env *record.Envelope, enc []byte) bool {
	m, k := d.Machine, d.Machine.Kind
	otherVersion := k.Upcasts(env.Version) || env.Version > k.PackedVersion
	if k.Untyped() || otherVersion || env.Reason == record.Redacted { // Apply need not give that state.
		return false
	}
	if err := d.ReplayEvent(env); err != nil {
		return !core.IsUnknownVersion(err)
	}
	if k.HasValues(m.Live, enc) {
		return false
	}
	recorded := k.NewReplay(m.ID)
	return recorded.BeginRecorded(d.r.RecordedState) != nil || !history.SameAsImported(k, &recorded, env, m.Live)
}

// storedForm returns the bytes and the shape with which to store the recorded state. enc is the
// kind's own encoding of it, which is used unless it has gained or lost a field. An export has no
// shapes, so the shape is otherwise unknown.
func (d importer) storedForm(enc []byte) (state []byte, shape uint32, err error) {
	switch same, err := codec.SameContent(d.r.RecordedState, enc); {
	case err != nil:
		return nil, 0, err
	case same:
		return enc, d.Machine.Kind.Shape, nil
	case d.r.RecordedState[0] == codec.Nil:
		return nil, 0, errors.New("the recorded state is null: restore it, or remove the field to apply the event")
	}
	return d.r.RecordedState, 0, nil
}

// completeEvent gives an event of this version the kind's own encoding, and the phase of the live
// state if it has none.
func (d importer) completeEvent(env *record.Envelope) error {
	t, ev, err := d.eventOf(env)
	if err == nil {
		env.Payload, err = d.EncodeEvent(t, ev)
	}
	if err == nil && env.To == "" {
		env.To, err = d.Machine.Kind.PhaseOf(d.Value())
	}
	return err
}
