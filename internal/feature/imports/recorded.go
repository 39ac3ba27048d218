package imports

import (
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// recorded reports whether the record is an event with the state after it.
func (d importer) recorded() bool { return d.r.RecordedState != nil }

// importRecorded adds an event with the state that it has recorded, and does not apply it.
func (d importer) importRecorded(env *record.Envelope) error {
	k, r := d.Machine.Kind, d.r
	if !k.ReplaysApply() {
		return fmt.Errorf("%w: kind %q cannot store the recorded state of an event: import it with a strategy that keeps events",
			savepoint.ErrUnsupported, k.Name)
	}
	unreachable := d.detached() // by a replay
	st, enc, err := d.stateOf(d.Seq+1, env.Version, r.RecordedState)
	if err != nil {
		return err
	}
	d.SetLive(st)
	readable := r.Unknown == nil
	current := readable && env.Version == k.PackedVersion
	state := r.RecordedState
	if readable && !k.Upcasts(env.Version) {
		if state, env.RecordedShape, err = d.storedForm(enc); err != nil {
			return err
		}
	}
	env.To = r.To
	env.Seed = r.Seed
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

// storedForm returns the bytes and the shape with which to store the recorded state. enc is the
// kind's own encoding of it, which is used unless it has gained or lost a field. An export has no
// shapes, so the shape is otherwise unknown.
func (d importer) storedForm(enc []byte) (state []byte, shape uint32, err error) {
	exported, errExported := codec.Document(d.r.RecordedState)
	own, errOwn := codec.Document(enc)
	switch err := errors.Join(errExported, errOwn); {
	case err != nil:
		return nil, 0, err
	case codec.Equal(exported, own):
		return enc, d.Machine.Kind.Shape, nil
	case exported == nil:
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
