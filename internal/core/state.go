package core

import (
	"bytes"
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Encode encodes a state that is already normalized.
func (k *Kind) Encode(value any) (b []byte, err error) {
	defer savepoint.Guard("the encoding of the state", &err)
	return codec.Marshal(value)
}

// EncodeOrNil returns the encoded state, or nil if encoding fails. Such a state is not compared.
func (k *Kind) EncodeOrNil(st any) []byte {
	b, err := k.Encode(k.Value(st))
	if err != nil {
		return nil
	}
	return b
}

// encodeGiven encodes a state that the application built directly rather than through events. It
// does not modify the state.
func (k *Kind) encodeGiven(value any) (_ []byte, err error) {
	defer savepoint.Guard("a method of the state", &err)
	if k.settler != nil {
		if err := k.settler.Check(value); err != nil {
			return nil, fmt.Errorf("the state cannot be stored as it is: %w", err)
		}
	}
	return k.Encode(value)
}

// appendState appends an encoded value to dst.
func appendState(dst []byte, value any) (b []byte, err error) {
	defer savepoint.Guard("the encoding of the state", &err)
	return codec.Append(dst, value)
}

// Decode decodes a state into a new *State[S].
func (k *Kind) Decode(b []byte) (st any, err error) {
	defer savepoint.Guard("the decoding of the state", &err)
	st = k.NewState()
	d := codec.Decoder{Drop: k.Fields.Drop}
	if err := d.Unmarshal(b, k.Value(st)); err != nil {
		return nil, fmt.Errorf("decode state: %w", err)
	}
	return st, nil
}

// Clone returns a deep copy of a *State[S] without its head, or nil if that takes a round trip.
func (k *Kind) Clone(st any) any {
	if k.cloner == nil {
		return nil
	}
	to := k.NewState()
	copied := k.cloner.Copy(k.Value(to), k.Value(st))
	if !copied {
		return nil
	}
	return to
}

// plainlyCoded reports whether states can be copied, encoded and decoded without running the
// application's code.
func (k *Kind) plainlyCoded() bool { return k.CanClone() && !k.SelfCoded() }

// Reencode decodes a state and encodes it again.
func (k *Kind) Reencode(b []byte) ([]byte, error) {
	st, err := k.Decode(b)
	if err != nil {
		return nil, err
	}
	return k.encodeGiven(k.Value(st))
}

// HasValues reports whether the *State[S] st is equal to the encoded state enc.
func (k *Kind) HasValues(st any, enc []byte) bool {
	own, err := k.Encode(k.Value(st))
	switch {
	case err != nil:
		return false
	case bytes.Equal(own, enc):
		return true
	case k.Patched != nil && k.Patched.Same != nil:
		return k.Patched.Same(k.WithoutOrigin(own), k.WithoutOrigin(enc))
	}
	return len(compare.Encoded(k, own, enc)) == 0
}

// customCoding reports whether t has methods that encode or decode it. The arguments of
// MethodByName must be constants. With a variable name, the linker could not tell which methods are
// used, and would keep every exported method in the program.
func customCoding(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	found := func(_ reflect.Method, ok bool) bool { return ok }
	return found(p.MethodByName("MarshalMsg")) || found(p.MethodByName("UnmarshalMsg")) ||
		found(p.MethodByName("EncodeMsgpack")) || found(p.MethodByName("DecodeMsgpack")) ||
		found(p.MethodByName("MarshalMsgpack")) || found(p.MethodByName("UnmarshalMsgpack")) ||
		found(p.MethodByName("MarshalBinary")) || found(p.MethodByName("UnmarshalBinary")) ||
		found(p.MethodByName("MarshalText")) || found(p.MethodByName("UnmarshalText"))
}
