// Package compare finds out whether two states are equal, and where they differ. [Same] and
// [Encoded] take encoded states, [States] takes decoded ones, and [Documents] needs no kind.
//
// An encoding method may write different bytes for equal values, as encoding/gob and protobuf do
// for maps. Where such methods are involved, different bytes do not prove that two values differ,
// so the decoded values are compared instead.
package compare

import (
	"bytes"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A Kind encodes and decodes the states of one kind. A state is a *State[S].
type Kind interface {
	// Value returns the *S of a state.
	Value(st any) any
	// EncodeOrNil returns the encoding of a state, or nil if it has none.
	EncodeOrNil(st any) []byte
	// Decode returns the state that has the given encoding.
	Decode(enc []byte) (any, error)
	// SelfCoded reports whether an encoding can depend on methods of the application.
	SelfCoded() bool
}

// Same reports whether two encoded states decode to equal values.
func Same(k Kind, a, b []byte) bool {
	if sameEncoded(a, b) {
		return true
	}
	return k.SelfCoded() && SameDecoded(a, b, func(enc []byte) (any, error) {
		st, err := k.Decode(enc)
		if err != nil {
			return nil, err
		}
		return k.Value(st), nil
	})
}

// sameEncoded reports whether two encoded states are the same document.
func sameEncoded(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	same, _ := codec.SameContent(a, b)
	return same
}

// SameDecoded reports whether decode returns equal values for a and b.
func SameDecoded(a, b []byte, decode func([]byte) (any, error)) bool {
	x, errX := decode(a)
	y, errY := decode(b)
	return errX == nil && errY == nil && codec.SameValues(x, y)
}

// Encoded lists the places where two encoded states differ.
func Encoded(k Kind, a, b []byte) []string {
	if bytes.Equal(a, b) {
		return nil
	}
	how := Documents(a, b)
	if len(how) > 0 && k.SelfCoded() && Same(k, a, b) {
		return nil
	}
	return how
}

// States reports whether a and b, each a *State[S], would be stored as equal values. If not,
// how lists where they differ.
func States(k Kind, a, b any) (same bool, how []string) {
	x, y := k.EncodeOrNil(a), k.EncodeOrNil(b)
	if x != nil && bytes.Equal(x, y) {
		return true, nil
	}
	same, how = sameDocuments(k.Value(a), k.Value(b))
	if same || (x != nil && k.SelfCoded() && Same(k, x, y)) {
		return true, nil
	}
	return false, how
}

// sameDocuments compares two values as documents and returns up to MaxDifferences differences.
func sameDocuments(a, b any) (bool, []string) {
	da, err := codec.Normalize(a)
	if err != nil {
		return false, []string{err.Error()}
	}
	db, err := codec.Normalize(b)
	if err != nil {
		return false, []string{err.Error()}
	}
	if codec.Equal(da, db) {
		return true, nil
	}
	return false, codec.Diff(da, db, MaxDifferences)
}

// MaxDifferences is the maximum number of differences listed for two documents.
const MaxDifferences = 10

// Documents lists the places where two encoded documents differ.
func Documents(a, b []byte) []string {
	x, err := codec.Document(a)
	if err != nil {
		return []string{err.Error()}
	}
	y, err := codec.Document(b)
	if err != nil {
		return []string{err.Error()}
	}
	return codec.Diff(x, y, MaxDifferences)
}
