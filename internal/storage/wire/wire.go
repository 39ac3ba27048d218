// Package wire decodes the integers, byte strings and strings that stored values consist of.
// Packages format and record write them.
package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"github.com/liap-tui/savepoint/engine"
)

// Reader reads from the front of B. If B is too short for a value, Bad is set, and that value and
// all later ones are zero.
type Reader struct {
	B   []byte
	Bad bool
}

// Fail marks the input as malformed by setting Bad.
func (r *Reader) Fail() { r.Bad, r.B = true, nil }

// Uvarint reads an unsigned varint of 1 to 10 bytes.
func (r *Reader) Uvarint() uint64 {
	if len(r.B) > 0 && r.B[0] < 0x80 {
		v := r.B[0]
		r.B = r.B[1:]
		return uint64(v)
	}
	if len(r.B) >= 8 { // A timestamp has eight bytes, and every write decodes several.
		word := binary.LittleEndian.Uint64(r.B)
		if ends := ^word & 0x8080808080808080; ends != 0 {
			r.B = r.B[bits.TrailingZeros64(ends)/8+1:]
			return joinSeptets(word & (ends ^ (ends - 1)))
		}
	}
	v, n := binary.Uvarint(r.B)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.B = r.B[n:]
	return v
}

// joinSeptets concatenates the low seven bits of each byte of v.
func joinSeptets(v uint64) uint64 {
	v = v&0x007f007f007f007f | v&0x7f007f007f007f00>>1
	v = v&0x00003fff00003fff | v&0x3fff00003fff0000>>2
	return v&0x000000000fffffff | v&0x0fffffff00000000>>4
}

// Uint32 is like Uvarint, but fails if the value does not fit in 32 bits.
func (r *Reader) Uint32() uint32 {
	v := r.Uvarint()
	if v > math.MaxUint32 {
		r.Fail()
		return 0
	}
	return uint32(v)
}

// Varint reads a signed varint of 1 to 10 bytes.
func (r *Reader) Varint() int64 {
	v := r.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Fixed64 reads a big-endian uint64.
func (r *Reader) Fixed64() uint64 {
	if v := r.Take(8); v != nil {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// Byte reads one byte.
func (r *Reader) Byte() uint8 {
	if v := r.Take(1); v != nil {
		return v[0]
	}
	return 0
}

// Take returns the next n bytes, which alias B.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.B)) {
		r.Fail()
		return nil
	}
	v := r.B[:n]
	r.B = r.B[n:]
	return v
}

// Bytes reads a length-prefixed byte string, which aliases B.
func (r *Reader) Bytes() []byte { return r.Take(r.Uvarint()) }

// String is like Bytes, but returns a copy as a string.
func (r *Reader) String() string { return string(r.Bytes()) }

// Text reads an optional string into *s. If the argument there is false, the string is absent: Text
// reads nothing and sets *s to "". To avoid allocating, Text leaves *s alone if it already equals
// the string, and reuses the argument like if that equals the string.
func (r *Reader) Text(s *string, there bool, like string) {
	var v []byte
	if there {
		v = r.Bytes()
	}
	switch string(v) {
	case *s:
	case like:
		*s = like
	default:
		*s = string(v)
	}
}

// Count reads the number of elements in a list. Every element takes at least one byte, so Count
// fails if the number exceeds the remaining bytes.
func (r *Reader) Count() uint64 {
	n := r.Uvarint()
	if n > uint64(len(r.B)) {
		r.Fail()
		return 0
	}
	return n
}

// Strings reads a list of strings.
func (r *Reader) Strings() []string {
	n := r.Count()
	out := make([]string, 0, n)
	for range n {
		out = append(out, r.String())
	}
	if r.Bad {
		return nil
	}
	return out
}

// Fields reads a list of extension fields, which later releases use to add to a value. Each field
// is a number and a byte string. Fields passes each to known, which reports whether it understands
// the number. An unknown field with an odd number is skipped. One with an even number must not be
// ignored, so it causes an error that matches engine.ErrNewer.
func (r *Reader) Fields(known func(number uint64, value []byte) bool) error {
	for range r.Count() {
		number := r.Uvarint()
		value := r.Bytes()
		if !r.Bad && !known(number, value) && number%2 == 0 {
			return fmt.Errorf("%w: field %d", engine.ErrNewer, number)
		}
	}
	return nil
}

// SkipFields is like Fields, for a reader that knows no fields.
func (r *Reader) SkipFields() error { return r.Fields(func(uint64, []byte) bool { return false }) }
