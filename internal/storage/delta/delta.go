// Package delta describes a byte string, the result, by its differences from another one, the base.
// Unlike package patch, it knows nothing of the content, and reproduces the exact bytes.
//
// A delta is the big-endian CRC-32C of the result, followed by steps. A step is a uvarint n and n
// literal bytes. Unless the delta ends there, a copy from the base follows: a varint for its
// distance from the end of the previous copy, and a uvarint for its length. So a delta holds no
// text that its result lacks.
//
// The copies total at most the size of the base plus [MaxRepeated]. The result of any chain of
// deltas is therefore linear in the size of the chain.
package delta

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// MaxRepeated is by how many bytes the copies of a delta may exceed its base. It is part of the
// stored format.
const MaxRepeated = 1 << 10

// ErrMisfit means that a delta is corrupt, or was made for another base.
var ErrMisfit = errors.New("the recorded state does not fit the state before it")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Apply returns the result of the delta d in new memory. It allocates at most len(base) + len(d) +
// MaxRepeated bytes.
func Apply(base, d []byte) ([]byte, error) {
	size := 0
	valid := eachPiece(base, d, func(piece []byte) { size += len(piece) })
	if !valid {
		return nil, ErrMisfit
	}
	return applyInto(make([]byte, 0, size), base, d)
}

// applyInto is like Apply, but reuses the memory of spare, which must not overlap base.
func applyInto(spare, base, d []byte) ([]byte, error) {
	result := spare[:0]
	valid := eachPiece(base, d, func(piece []byte) { result = append(result, piece...) })
	if !valid || crc32.Checksum(result, castagnoli) != binary.BigEndian.Uint32(d) {
		return nil, ErrMisfit
	}
	return result, nil
}

// A Follower applies consecutive deltas in two buffers, which it reuses. The zero Follower is ready
// for use.
type Follower struct{ latest, spare []byte }

// Next is like [Apply]. base may be the previous result, which stays intact if Next fails. The
// caller must copy a result that it needs for longer than as the next base.
func (f *Follower) Next(base, d []byte) ([]byte, error) {
	result, err := applyInto(f.spare, base, d)
	if err == nil {
		f.latest, f.spare = result, f.latest
	}
	return result, err
}

// Size returns the number of bytes that f holds.
func (f *Follower) Size() int { return cap(f.latest) + cap(f.spare) }

// Standalone reports whether d is a delta that holds its entire result, and so fits any base.
func Standalone(d []byte) bool {
	if len(d) < crc32.Size {
		return false
	}
	_, rest, ok := cutLiteral(d[crc32.Size:])
	return ok && len(rest) == 0
}

// eachPiece calls fn with the consecutive pieces of the result, and reports whether d is well
// formed.
func eachPiece(base, d []byte, fn func([]byte)) bool {
	if len(d) < crc32.Size {
		return false
	}
	d = d[crc32.Size:]
	end := 0 // of the previous copy
	allowance := len(base) + MaxRepeated
	for {
		literal, rest, ok := cutLiteral(d)
		if !ok {
			return false
		}
		if len(literal) > 0 {
			fn(literal)
		}
		if len(rest) == 0 {
			return true
		}
		distance, width := binary.Varint(rest)
		if width <= 0 || distance < int64(-end) || distance > int64(len(base)-end) {
			return false
		}
		rest = rest[width:]
		from := end + int(distance)
		n, width := binary.Uvarint(rest)
		if width <= 0 || n > uint64(min(len(base)-from, allowance)) {
			return false
		}
		d = rest[width:]
		end = from + int(n)
		allowance -= int(n)
		fn(base[from:end])
	}
}

// cutLiteral splits b after the literal bytes with which a step begins.
func cutLiteral(b []byte) (literal, rest []byte, ok bool) {
	n, width := binary.Uvarint(b)
	if width <= 0 || n > uint64(len(b)-width) {
		return nil, nil, false
	}
	b = b[width:]
	return b[:n], b[n:], true
}
