package codec

import (
	"fmt"
	"reflect"
)

// textKey appends pair.key, a map key, to b as a msgpack string. n is the length of the string's
// text, without its header.
func (w *writer) textKey(b []byte, k *keyPlan, pair *mapPair) (_ []byte, n int) {
	var err error
	if pair.text, err = k.encode(pair.text[:0], pair.key, pair.spare); err != nil {
		w.err = err
		return b, 0
	}
	return appendText(b, string(pair.text)), len(pair.text)
}

// textKey decodes a map key from the string at r.b[i] into key, which must hold its zero value. It
// returns the index after the string.
func (r *reader) textKey(k *keyPlan, i int, key reflect.Value) (int, *ShapeError) {
	text, next, ok := readText(r.b, i)
	if !ok {
		return i, &ShapeError{Why: fmt.Sprintf("the stored key is not a string, and keys of type %v are stored as strings", k.typ)}
	}
	if err := k.decode(string(text), key); err != nil {
		return i, &ShapeError{Why: fmt.Sprintf("the stored key is not a %v: %v", k.typ, err), Err: err}
	}
	return next, nil
}

// textKeys returns an error if the map m, whose plan is p, has a key that cannot be stored. Settle
// checks this because a state is not encoded after every event, so the encoder would find a bad key
// only after the event that added it was accepted.
func (w *settling) textKeys(p *plan, m reflect.Value) error {
	pair := p.pair()
	defer pair.release(p)
	for pair.iter.Reset(m); pair.iter.Next(); {
		pair.key.SetIterKey(&pair.iter)
		var err error
		if pair.text, err = p.textKey.encode(pair.text[:0], pair.key, pair.spare); err != nil {
			return w.fail("is a map in which %v", err)
		}
	}
	return nil
}

// keyShape writes the shape of a key that is stored as a string.
func (s *shaper) keyShape(k *keyPlan) {
	switch k.form {
	case keyMarshaled:
		s.printf("text(%s)", fullName(k.typ))
	case keyBinary:
		s.printf("binary(%s)", fullName(k.typ))
	case keyArray:
		s.printf("[%d]", k.typ.Len())
		s.keyShape(k.elem)
	case keyStruct:
		s.numbered++ // The parser numbers every struct.
		s.printf("{")
		for i, f := range k.fields {
			s.fieldName(i, f.name, f.alias)
			s.keyShape(f.plan)
		}
		s.printf("}")
	default:
		s.shape(k.typ)
	}
}
