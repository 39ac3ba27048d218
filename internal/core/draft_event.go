package core

import (
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Append checks, encodes and applies one event, and adds its record to the write.
func (d *Draft) Append(ev any) error {
	k := d.Machine.Kind
	t, err := k.TypeOf(ev)
	if err != nil {
		return err
	}
	d.reclaimFromCallback()
	if err := d.prepareForEvent(); err != nil {
		return err
	}
	env := d.Envelope(t.Name)
	d.setMeta(&env)
	if err := d.checkEvent(t, ev); err != nil {
		return d.refusal(t.Name, err, err)
	}
	if env.Payload, err = d.EncodeEvent(t, ev); err != nil {
		return err
	}
	var before []byte
	if t.audited || t.again.pending() {
		before, err = d.addExamined(t, ev, &env)
	} else {
		err = d.addEvent(t, ev, &env, 0)
	}
	if err != nil {
		return err
	}
	if t.again.unsteady.Load() { // The digest in this very record may have revealed it.
		d.storeOutcome(before)
	}
	return d.checkGrowth()
}

// prepareForEvent prepares the machine for a new event. A machine of an older version is migrated,
// and a deleted one restarts from New.
func (d *Draft) prepareForEvent() error {
	if err := d.Migrate(); err != nil {
		return err
	}
	if !d.Head.Deleted {
		return nil
	}
	enc, err := d.Machine.Kind.EncodeInitial()
	if err != nil {
		return err
	}
	return d.Replace(record.Created, enc)
}

// EncodeEvent encodes an event. The next call overwrites the bytes. It returns ErrBadEvent if the
// event cannot be encoded, and ErrTooLarge if it is larger than Options.MaxEvent.
func (d *Draft) EncodeEvent(t *EventType, ev any) (b []byte, err error) {
	defer savepoint.Guard(t.encoding, &err)
	if t.copier != nil {
		d.made.payload, err = t.copier.Append(d.made.payload[:0], ev)
	} else {
		d.made.payload, err = codec.Append(d.made.payload[:0], ev)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: encode event %q: %w", savepoint.ErrBadEvent, t.Name, err)
	}
	if n := len(d.made.payload); n > d.DB.Options.MaxEvent {
		return nil, fmt.Errorf("%w: event %q has %d bytes, more than Options.MaxEvent %d",
			savepoint.ErrTooLarge, t.Name, n, d.DB.Options.MaxEvent)
	}
	return d.made.payload, nil
}

// setMeta sets the Meta that Check and Apply get for env, the draft's next record.
func (d *Draft) setMeta(env *record.Envelope) {
	k := d.Machine.Kind
	setMeta(&d.meta, k.Name, d.Machine.ID, d.Seq+1, env)
	d.meta.Upcast = k.Upcasts(env.Version)
	d.meta.Tags = slices.Clone(env.Tags) // The event may keep them in the state.
	savepoint.SetDraws(&d.meta, nil)     // Check gets different random numbers.
}

// addEvent applies a new event, and adds its record env to the write. scope is as in apply.
func (d *Draft) addEvent(t *EventType, ev any, env *record.Envelope, scope codec.Scope) error {
	env.Unwalked = d.skipsWalk()
	if err := d.applyEvent(t, ev, env, scope); err != nil {
		return err
	}
	if d.Machine.Kind.Recorded {
		if err := d.recordState(env); err != nil {
			return err
		}
		return d.AddRecord(env, true)
	}
	if err := d.AddRecord(env, true); err != nil {
		return err
	}
	d.state.appended = d.state.appended || !env.Unwalked
	return nil
}

// applyEvent calls apply with the random numbers and the normalization that the event's record env
// specifies. If Apply draws random numbers and env has no seed, it gets one.
func (d *Draft) applyEvent(t *EventType, ev any, env *record.Envelope, scope codec.Scope) error {
	reusable := d.draws != nil && d.draws.Seed == nil // No Apply has drawn from it.
	if !reusable || env.Seed != nil {
		d.draws = &savepoint.Draws{Seed: env.Seed}
	}
	savepoint.SetDraws(&d.meta, d.draws)
	d.state.skipsWalk = env.Unwalked
	d.draws.State.Store(savepoint.DrawsOpen)
	err := d.apply(t, ev, env.Payload, scope)
	d.state.skipsWalk = false
	d.draws.State.Store(savepoint.DrawsEnded)
	if err != nil {
		return d.refusal(t.Name, err, err)
	}
	env.Seed = d.draws.Seed
	return nil
}

// addExamined calls addEvent within the checks that most events do not need: the audit for data
// that encoding would lose, and the second run of Apply. It returns the result of stateBefore.
func (d *Draft) addExamined(t *EventType, ev any, env *record.Envelope) (before []byte, err error) {
	scope, err := d.auditEvent(t, ev)
	if err != nil {
		return nil, err
	}
	before = d.stateBefore(t)
	if err := d.addEvent(t, ev, env, scope); err != nil {
		return nil, err
	}
	d.runAgain(t, before)
	return before, nil
}

// apply applies an event to the live state. ev is the value that the application passed, and
// payload is its encoding. Apply gets a copy decoded from payload, as in a replay, unless ev itself
// or a plain copy is known to be equivalent. scope selects what to audit in the resulting state;
// see audit_encoding.go.
func (d *Draft) apply(t *EventType, ev any, payload []byte, scope codec.Scope) error {
	k := d.Machine.Kind
	if t.direct {
		return d.applyLive(t, ev, len(payload), scope)
	}
	if t.copier != nil {
		err := d.applyLive(t, d.copyFlat(t, ev), len(payload), scope)
		d.returnCopies()
		return err
	}
	decoder, _ := k.decoders.Get().(*eventDecoder)
	if decoder == nil {
		decoder = new(eventDecoder)
	}
	decoded, err := decoder.decode(t, payload)
	if err != nil {
		return fmt.Errorf("%w: %w", savepoint.ErrBadEvent, err)
	}
	if err := d.applyLive(t, decoded, len(payload), scope); err != nil {
		return err
	}
	k.decoders.Put(decoder)
	return nil
}

// flatCopies is the memory in which Draft.copyFlat copies events.
type flatCopies struct {
	recent codec.RecentStrings
	events [32]struct { // by EventType.place
		copier *codec.FlatCopier
		target any
	}
}

var flatCopiesPool = sync.Pool{New: func() any { return new(flatCopies) }}

// returnCopies gives d.copies back if the draft belongs to an Update, and so will not be reused.
func (d *Draft) returnCopies() {
	if d.state.callback != nil {
		flatCopiesPool.Put(d.copies)
		d.copies = nil
	}
}

// copyFlat returns a pointer to a copy of an event that has a copier. The next call may overwrite
// it.
func (d *Draft) copyFlat(t *EventType, ev any) any {
	if d.copies == nil {
		d.copies = flatCopiesPool.Get().(*flatCopies)
	}
	e := &d.copies.events[uint(t.place)%uint(len(d.copies.events))]
	if e.copier != t.copier {
		e.copier = t.copier
		e.target = reflect.New(t.GoType).Interface()
	}
	t.copier.Copy(e.target, ev, &d.copies.recent)
	return e.target
}

// growthFactor is the most that a state is expected to grow, in bytes, per byte of a record.
const growthFactor = 8

// checkGrowth rejects the event just added if the state has become larger than Options.MaxState,
// or has more elements than can be decoded. The check needs the encoded state, which is expensive.
// So unless the state was already encoded for a digest, it is checked in only two cases:
//   - sizeCheckDue or elementCheckDue returns true.
//   - Judging by growthFactor, the records since the last encoding may have both pushed the state
//     past the limit and enlarged it by more than 1/64.
func (d *Draft) checkGrowth() error {
	m := d.Machine
	s := &d.state
	s.grows = true
	size := len(s.encoded)
	later := s.later
	if s.encodedUpTo == 0 {
		size = len(m.encoded.state)
		later += len(m.encoded.tail.bytes)
	}
	if s.encodedUpTo != len(d.made.records) {
		room := d.DB.Options.MaxState - size
		mayHaveOutgrown := growthFactor*later > max(room, size/64)
		if !mayHaveOutgrown && !d.sizeCheckDue() && !d.elementCheckDue(size+later) {
			return nil
		}
		enc, err := EncodeProven(d.DB, m, d, nil)
		if err != nil {
			return err
		}
		if !m.resumable() {
			return d.CheckStateSize(enc)
		}
		d.SetEncoded(enc)
	}
	d.planSizeCheck(s.encoded)
	return d.CheckStateSize(s.encoded)
}
