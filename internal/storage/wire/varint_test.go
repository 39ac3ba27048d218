package wire

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

// TestReader_Varints compares the Reader with package binary, on varints of every length that are
// complete, cut off, too long, or followed by other bytes.
func TestReader_Varints(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		b := make([]byte, random.IntN(13))
		continued := random.IntN(12)
		for i := range b {
			if b[i] = byte(random.Uint32()); i < continued {
				b[i] |= 0x80
			}
		}
		unsigned, n := binary.Uvarint(b)
		signed, _ := binary.Varint(b)
		u, s := Reader{B: b}, Reader{B: b}
		if got := u.Uvarint(); got != unsigned || u.Bad != (n <= 0) || (n > 0 && len(u.B) != len(b)-n) {
			t.Fatalf("Uvarint of %x = %d, leaving %+v; want %d in %d bytes", b, got, u, unsigned, n)
		}
		if got := s.Varint(); got != signed || s.Bad != u.Bad || len(s.B) != len(u.B) {
			t.Fatalf("Varint of %x = %d, leaving %+v; want %d in %d bytes", b, got, s, signed, n)
		}
	}
}
