package savepoint

import (
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// append checks, encodes and applies one event.
func (d *draft) append(ev any) error {
	k := d.m.kind
	t, err := k.typeOf(ev)
	if err != nil {
		return err
	}
	d.reclaimFromCallback()
	if err := d.prepareForEvent(); err != nil {
		return err
	}
	env := d.envelope(t.name)
	d.setMeta(&env)
	if err := d.checkEvent(t, ev); err != nil {
		return d.refusal(t.name, err, err)
	}
	if env.Payload, err = d.encodeEvent(t, ev); err != nil {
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

// setMeta sets the Meta that Check and Apply get for env, the draft's next record.
func (d *draft) setMeta(env *record.Envelope) {
	k := d.m.kind
	d.meta.set(k.name, d.m.id, d.seq+1, env)
	d.meta.Upcast = k.upcasts(env.Version)
	d.meta.Tags = slices.Clone(env.Tags) // The event may keep them in the state.
	d.meta.draws = nil                   // Check gets different random numbers.
}

// addEvent applies a new event, and adds its record env to the write. scope is as in apply.
func (d *draft) addEvent(t *eventType, ev any, env *record.Envelope, scope codec.Scope) error {
	env.Unwalked = d.skipsWalk()
	if err := d.applyEvent(t, ev, env, scope); err != nil {
		return err
	}
	if err := d.addRecord(env, true); err != nil {
		return err
	}
	d.state.appended = d.state.appended || !env.Unwalked
	return nil
}

// applyEvent calls apply with the random numbers and the normalization that the event's record env
// specifies. If Apply draws random numbers and env has no seed, it gets one.
func (d *draft) applyEvent(t *eventType, ev any, env *record.Envelope, scope codec.Scope) error {
	if d.draws == nil || d.draws.seed != nil || env.Seed != nil {
		d.draws = &draws{seed: env.Seed}
	}
	d.meta.draws = d.draws
	d.state.skipsWalk = env.Unwalked
	d.draws.state.Store(drawsOpen)
	err := d.apply(t, ev, env.Payload, scope)
	d.state.skipsWalk = false
	d.draws.state.Store(drawsEnded)
	if err != nil {
		return d.refusal(t.name, err, err)
	}
	env.Seed = d.draws.seed
	return nil
}

// addExamined calls addEvent within the checks that most events do not need: the audit for data
// that encoding would lose, and the second run of Apply. It returns the result of stateBefore.
func (d *draft) addExamined(t *eventType, ev any, env *record.Envelope) (before []byte, err error) {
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
func (d *draft) apply(t *eventType, ev any, payload []byte, scope codec.Scope) error {
	k := d.m.kind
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
		return fmt.Errorf("%w: %w", ErrBadEvent, err)
	}
	if err := d.applyLive(t, decoded, len(payload), scope); err != nil {
		return err
	}
	k.decoders.Put(decoder)
	return nil
}

// flatCopies is the memory in which draft.copyFlat copies events.
type flatCopies struct {
	recent codec.RecentStrings
	events [32]struct { // by eventType.place
		copier *codec.FlatCopier
		target any
	}
}

var flatCopiesPool = sync.Pool{New: func() any { return new(flatCopies) }}

// returnCopies gives d.copies back if the draft belongs to an Update, and so will not be reused.
func (d *draft) returnCopies() {
	if d.state.callback != nil {
		flatCopiesPool.Put(d.copies)
		d.copies = nil
	}
}

// copyFlat returns a pointer to a copy of an event that has a copier. The next call may overwrite
// it.
func (d *draft) copyFlat(t *eventType, ev any) any {
	if d.copies == nil {
		d.copies = flatCopiesPool.Get().(*flatCopies)
	}
	e := &d.copies.events[uint(t.place)%uint(len(d.copies.events))]
	if e.copier != t.copier {
		e.copier, e.target = t.copier, reflect.New(t.typ).Interface()
	}
	t.copier.Copy(e.target, ev, &d.copies.recent)
	return e.target
}

// encodeEvent encodes an event. The next call overwrites the bytes.
func (d *draft) encodeEvent(t *eventType, ev any) (b []byte, err error) {
	defer guard(t.encoding, &err)
	if t.copier != nil {
		d.made.payload, err = t.copier.Append(d.made.payload[:0], ev)
	} else {
		d.made.payload, err = codec.Append(d.made.payload[:0], ev)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: encode event %q: %w", ErrBadEvent, t.name, err)
	}
	if n := len(d.made.payload); n > d.db.opt.MaxEvent {
		return nil, fmt.Errorf("%w: event %q has %d bytes, more than Options.MaxEvent %d", ErrTooLarge, t.name, n, d.db.opt.MaxEvent)
	}
	return d.made.payload, nil
}

// prepareForEvent prepares the machine for a new event. A machine of an older version is migrated,
// and a deleted one restarts from New.
func (d *draft) prepareForEvent() error {
	if err := d.migrate(); err != nil {
		return err
	}
	if !d.h.Deleted {
		return nil
	}
	enc, err := d.m.kind.first()
	if err != nil {
		return err
	}
	return d.replace(reasonCreated, enc)
}
