package savepoint

import (
	"fmt"
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
)

// encode encodes a state that is already normalized.
func (k *kind) encode(value any) (b []byte, err error) {
	defer guard("the encoding of the state", &err)
	return codec.Marshal(value)
}

// encodeOrNil returns the encoded state, or nil if encoding fails. Such a state is not compared.
func encodeOrNil(k *kind, st any) []byte {
	b, err := k.encode(k.value(st))
	if err != nil {
		return nil
	}
	return b
}

// encodeGiven encodes a state that the application built directly rather than through events. It
// does not modify the state.
func (k *kind) encodeGiven(value any) (_ []byte, err error) {
	defer guard("a method of the state", &err)
	if k.settler != nil {
		if err := k.settler.Check(value); err != nil {
			return nil, fmt.Errorf("the state cannot be stored as it is: %w", err)
		}
	}
	return k.encode(value)
}

// appendState appends an encoded value to dst.
func appendState(dst []byte, value any) (b []byte, err error) {
	defer guard("the encoding of the state", &err)
	return codec.Append(dst, value)
}

// decode decodes a state into a new *State[S].
func (k *kind) decode(b []byte) (st any, err error) {
	defer guard("the decoding of the state", &err)
	st = k.fresh()
	d := codec.Decoder{Drop: k.fields.Drop}
	if err := d.Unmarshal(b, k.value(st)); err != nil {
		return nil, fmt.Errorf("decode state: %w", err)
	}
	return st, nil
}

// clone returns a deep copy of a *State[S] without its head, or nil if that takes a round trip.
func (k *kind) clone(st any) any {
	if k.cloner == nil {
		return nil
	}
	to := k.fresh()
	copied := k.cloner.Copy(k.value(to), k.value(st))
	if !copied {
		return nil
	}
	return to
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

// reencode decodes a state and encodes it again.
func (k *kind) reencode(b []byte) ([]byte, error) {
	st, err := k.decode(b)
	if err != nil {
		return nil, err
	}
	return k.encodeGiven(k.value(st))
}

func init() { codec.DocumentsOnly[reflect.TypeFor[Doc]()] = true }
