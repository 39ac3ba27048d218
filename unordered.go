package savepoint

import (
	"github.com/liap-tui/savepoint/internal/codec"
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
