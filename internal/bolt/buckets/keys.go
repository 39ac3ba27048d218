package buckets

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/liap-tui/savepoint/internal/storage/format"
)

// MaxKey is the maximum length of a machine's key, or of a note's name.
const MaxKey = 1024

// The lengths of the keys in the buckets events and snapshots. A key consists of the machine number
// and the seq, both big-endian. A long value is split into pieces, and the key of each piece after
// the first also ends with the piece's number.
const (
	ValueKeyLen = 16
	PieceKeyLen = 20
)

func AppendValueKey(b []byte, number, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, number)
	return binary.BigEndian.AppendUint64(b, seq)
}

func AppendPieceKey(b []byte, number, seq uint64, piece uint32) []byte {
	b = AppendValueKey(b, number, seq)
	if piece == 0 {
		return b
	}
	return binary.BigEndian.AppendUint32(b, piece)
}

// AppendValueAfter appends to b a search key that sorts after all pieces of the value at seq, and
// before the machine's values with a higher seq.
func AppendValueAfter(b []byte, number, seq uint64) []byte {
	return append(AppendPieceKey(b, number, seq, ^uint32(0)), 0xff)
}

// SplitValueKey parses a key that AppendPieceKey created. ok is false if k does not have the length
// of such a key.
func SplitValueKey(k []byte) (number, seq uint64, piece uint32, ok bool) {
	if len(k) != ValueKeyLen && len(k) != PieceKeyLen {
		return 0, 0, 0, false
	}
	number, seq = binary.BigEndian.Uint64(k), binary.BigEndian.Uint64(k[8:])
	if len(k) == PieceKeyLen {
		piece = binary.BigEndian.Uint32(k[ValueKeyLen:])
	}
	return number, seq, piece, true
}

// HeaderMatchesKey reports whether the header of the value v has the same machine number and seq as
// its key k. A search may skip values because of a key only if that key is confirmed. Without this
// check, a flipped bit in one key could hide intact values.
func HeaderMatchesKey(k, v []byte) bool {
	number, seq, _, ok := SplitValueKey(k)
	if !ok || len(v) < format.HeaderLen {
		return false
	}
	h := format.PeekHeader(v)
	return h.Number == number && h.Seq == seq
}

// Intact reports whether the value v matches its checksum.
func Intact(v []byte) bool {
	return len(v) >= format.HeaderLen && format.Checksum(v) == binary.BigEndian.Uint32(v[format.HeaderLen-4:])
}

// AppendNumberKey appends the key for a machine number in bucket numbers, which maps each machine's
// number to its key.
func AppendNumberKey(b []byte, number uint64) []byte { return binary.BigEndian.AppendUint64(b, number) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func KeySum(key []byte) uint32 { return crc32.Checksum(key, castagnoli) }

// KeyFromValue returns the key that an intact value belongs under according to its own content, or
// k if the content indicates no other key. A head contains only the checksum of its key, which is
// enough to correct a single flipped bit.
func KeyFromValue(bucket int, k, v []byte) []byte {
	h := format.PeekHeader(v)
	switch bucket {
	case MachinesNumber:
		if len(v) >= format.HeaderLen+format.HeadPartLen && h.Type == format.TypeHead {
			return KeyWithSum(k, binary.BigEndian.Uint32(v[format.HeaderLen:]))
		}
	case NumbersNumber:
		return AppendNumberKey(nil, h.Number)
	case EventsNumber, SnapshotsNumber, PositionsNumber, IndexesNumber:
		if _, _, piece, ok := SplitValueKey(k); ok {
			if h.Flags&format.FlagPiece != 0 && len(v) >= format.HeaderLen+4 {
				piece = binary.BigEndian.Uint32(v[format.HeaderLen:])
			}
			return AppendPieceKey(nil, h.Number, h.Seq, piece)
		}
	}
	return k
}

// KeyWithSum returns the key that has the checksum sum and differs from k in at most one bit, or k
// if there is none.
func KeyWithSum(k []byte, sum uint32) []byte {
	if KeySum(k) == sum {
		return k
	}
	key := bytes.Clone(k)
	for i := range key {
		for bit := byte(1); bit != 0; bit <<= 1 {
			key[i] ^= bit
			if KeySum(key) == sum {
				return key
			}
			key[i] ^= bit
		}
	}
	return k
}
