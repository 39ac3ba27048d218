// Package decimal stands in for decimal packages whose text grows with the exponent.
package decimal

import (
	"encoding/binary"
	"strings"
)

// A Decimal is a power of ten.
type Decimal struct{ exp int32 }

// MarshalBinary implements encoding.BinaryMarshaler.
func (d Decimal) MarshalBinary() ([]byte, error) {
	return binary.Append(nil, binary.BigEndian, d.exp)
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (d *Decimal) UnmarshalBinary(b []byte) error {
	_, err := binary.Decode(b, binary.BigEndian, &d.exp)
	return err
}

func (d Decimal) String() string { return "1" + strings.Repeat("0", int(d.exp)) }
