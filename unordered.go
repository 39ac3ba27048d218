package savepoint

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/record"
)

// An encoding method may write different bytes for equal values, as encoding/gob and protobuf do
// for maps. Where such methods are involved, different bytes do not prove that two values differ,
// and the functions in this file compare the decoded values instead.

// reencodings is how many times a state is encoded again to find out whether its bytes vary. The
// number is high because Go iterates over a map of two entries in the same order seven times out of
// eight.
const reencodings = 128

// sameStates reports whether two encoded states decode to equal values.
func (k *kind) sameStates(a, b []byte) bool {
	if sameEncoded(a, b) {
		return true
	}
	return k.selfCoded() && sameDecoded(a, b, func(enc []byte) (any, error) {
		st, err := k.decode(enc)
		if err != nil {
			return nil, err
		}
		return k.value(st), nil
	})
}

func sameDecoded(a, b []byte, decode func([]byte) (any, error)) bool {
	x, errX := decode(a)
	y, errY := decode(b)
	return errX == nil && errY == nil && codec.SameValues(x, y)
}

// stateDifferences lists the places where two encoded states differ.
func (k *kind) stateDifferences(a, b []byte) []string {
	how := differences(a, b)
	if len(how) > 0 && k.selfCoded() && k.sameStates(a, b) {
		return nil
	}
	return how
}

// compareStates reports whether a and b, each a *State[S], would be stored as equal values. If not,
// how lists where they differ.
func (k *kind) compareStates(a, b any) (same bool, how []string) {
	if same, how = k.equal(k.value(a), k.value(b)); same || !k.selfCoded() {
		return same, how
	}
	if x, y := encodeOrNil(k, a), encodeOrNil(k, b); x != nil && k.sameStates(x, y) {
		return true, nil
	}
	return false, how
}

// sumVaries reports whether encoding st, a *State[S], again can give a digest other than sum, which
// was just computed for it. If so, a mismatch with a stored digest does not prove that the state
// differs.
func (k *kind) sumVaries(st any, sum record.StateSum) bool {
	if !k.selfCoded() {
		return false
	}
	for range reencodings {
		if again, err := sumState(k, encodeOrNil(k, st)); err == nil && again != sum {
			return true
		}
	}
	return false
}

// encodingCaveat returns text to append to a message about a mismatched state digest. The text says
// that one of the state's own encoding methods may be the cause. It is "" if the state has no such
// methods.
func (k *kind) encodingCaveat() string {
	if !k.selfCoded() {
		return ""
	}
	return caveatFor(k.mutations.audit.state)
}

func caveatFor(a *codec.Auditor) string {
	return " (or " + a.Encoder() + " does not always write the same bytes for the same value)"
}

// beginRecord is like begin for a write of one record. payload is an encoded event of type t, or an
// encoded state if t is nil.
//
// The write's idempotency key may have been used before with different bytes. If the type has its
// own encoding methods, the old and the new bytes may still encode the same value. beginRecord then
// compares the decoded values, and reports ErrKeyReused unless they are equal.
func (d *draft) beginRecord(ctx context.Context, t *eventType, payload []byte) (done bool, err error) {
	if d.opt.key == "" {
		return d.begin(0)
	}
	m, k := d.m, d.m.kind
	name, auditor, same := replacedName, k.mutations.audit.state, k.sameStates
	if t != nil {
		name, auditor = t.name, k.mutations.audit.events[t.place].auditor
		same = func(a, b []byte) bool { return sameDecoded(a, b, t.decode) }
	}
	sum, err := keySum(name, payload)
	if err != nil {
		return false, err
	}
	done, reused := d.begin(sum)
	if !errors.Is(reused, ErrKeyReused) || auditor.Scope()&codec.Methods == 0 {
		return done, reused
	}
	var earlier *knownKey
	for i, key := range slices.Backward(m.keys) {
		if earlier == nil && key.Name == d.opt.key && key.counts(sum, m.h.Life) {
			earlier = &m.keys[i]
		}
	}
	stored, err := d.storedPayload(ctx, earlier.Seq, name)
	switch {
	case err != nil:
		return false, err
	case stored == nil:
		return true, fmt.Errorf("%w%s", reused, caveatFor(auditor))
	case earlier.Sum > deletionSum && same(stored, payload):
		return d.begin(earlier.Sum)
	}
	return true, reused
}

// storedPayload returns the payload of record seq. The result is nil if the log no longer contains
// the record, or if another version of the kind wrote it. The result is empty but not nil if the
// record's name differs from name.
func (d *draft) storedPayload(ctx context.Context, seq uint64, name string) (payload []byte, err error) {
	m, k := d.m, d.m.kind
	if !k.strategy.keepsEvents() {
		if name == replacedName && m.seq == seq && m.encoded.current(seq) {
			return m.encoded.state, nil
		}
		return nil, nil
	}
	if err := m.awaitQueued(ctx); err != nil {
		return nil, err
	}
	_, err = d.db.logOf(k, m.id).Walk(ctx, machinelog.Records(seq-1, seq), func(e *machinelog.Entry) error {
		switch {
		case e.Record == nil || e.Seq != seq || e.Record.Version != k.packed:
		case e.Record.Name == name:
			payload = slices.Clone(e.Record.Payload)
		default:
			payload = []byte{}
		}
		return nil
	})
	return payload, wrapEngineError(k, m.id, err)
}
