package delta

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"
)

const (
	minCopy    = 6  // a shorter copy saves nothing
	minMoved   = 12 // a shorter copy from another place is left to the engine's compression
	nearby     = 96 // how many bytes of the base are searched after the previous copy
	stride     = 4  // they are searched for only one in this many positions of a literal
	blockSize  = 16 // of the blocks by which a distant copy is found
	indexAfter = 96 // literal bytes after which the blocks are indexed
)

// Append appends the delta from base to result to dst. It takes time linear in their sizes. If base
// is empty, the delta is [Standalone].
func Append(dst, base, result []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, crc32.Checksum(result, castagnoli))
	s := search{base: base, result: result}
	allowance := len(base) + MaxRepeated
	for len(base) > 0 && allowance >= minCopy {
		at, found := s.next()
		if found.size == 0 {
			break
		}
		size := min(found.size, allowance)
		dst = appendLiteral(dst, result[s.done:at])
		dst = binary.AppendVarint(dst, int64(found.from-s.end))
		dst = binary.AppendUvarint(dst, uint64(size))
		allowance -= size
		s.end = found.from + size
		s.done = at + size
	}
	return appendLiteral(dst, result[s.done:])
}

func appendLiteral(dst, literal []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(literal))), literal...)
}

// A search finds the parts of a result that its base has too.
type search struct {
	base, result []byte
	end, done    int // where the previous copy ends in base and in result

	missed int      // positions of result at which no copy was found
	blocks []uint32 // positions in base, by the hash of the block there; nil until needed
}

// A span is a part of the base.
type span struct{ from, size int }

// next returns the next copy and its position in the result. The span is empty if there is none.
func (s *search) next() (at int, found span) {
	for at = s.done; at+minCopy <= len(s.result); at++ {
		found = s.longestAt(at)
		if found.size < minCopy {
			s.missed++
			continue
		}
		for at > s.done && found.from > 0 && s.base[found.from-1] == s.result[at-1] {
			at--
			found.from--
			found.size++
		}
		return at, found
	}
	return 0, span{}
}

// longestAt returns the longest of the likely copies for a position of the result.
func (s *search) longestAt(at int) (best span) {
	rest := s.result[at:]
	try := func(from, least int) {
		tried := best.size > 0 && from == best.from
		if tried || from < 0 || from >= len(s.base) || s.base[from] != rest[0] {
			return
		}
		if size := commonPrefix(s.base[from:], rest); size > best.size && size >= least {
			best = span{from, size}
		}
	}
	literal := at - s.done
	try(s.end+literal, minCopy)         // A value was replaced by one of the same size.
	try(len(s.base)-len(rest), minCopy) // This was the last change.
	try(s.end, minCopy)                 // Something was inserted.
	if best.size >= nearby || len(rest) < minMoved {
		return best
	}
	if literal%stride == 0 || best.size > 0 { // next extends a copy backward.
		window := s.base[s.end:min(s.end+nearby, len(s.base))]
		if i := bytes.Index(window, rest[:minMoved]); i >= 0 { // Something was removed.
			try(s.end+i, minMoved)
		}
	}
	if s.missed >= indexAfter && len(rest) >= blockSize {
		try(s.findBlock(rest), blockSize)
	}
	return best
}

// findBlock returns a position at which the base may have the first block of b.
func (s *search) findBlock(b []byte) int {
	if s.blocks == nil {
		s.blocks = make([]uint32, len(s.base)/blockSize*2+1)
		for from := len(s.base) - blockSize; from >= 0; from -= blockSize {
			*s.slotOf(s.base[from:]) = uint32(from)
		}
	}
	return int(*s.slotOf(b))
}

// slotOf returns the entry of s.blocks for the first block of b.
func (s *search) slotOf(b []byte) *uint32 {
	const golden = 0x9e3779b97f4a7c15
	hash := binary.LittleEndian.Uint64(b) * golden
	hash = (bits.RotateLeft64(hash, 32) ^ binary.LittleEndian.Uint64(b[8:])) * golden
	i, _ := bits.Mul64(hash, uint64(len(s.blocks)))
	return &s.blocks[i]
}

// commonPrefix returns the number of bytes with which both a and b begin.
func commonPrefix(a, b []byte) (i int) {
	const chunk = 64 // The runtime compares that many bytes in a few instructions.
	n := min(len(a), len(b))
	for ; i+8 <= n; i += 8 {
		if x := binary.LittleEndian.Uint64(a[i:]) ^ binary.LittleEndian.Uint64(b[i:]); x != 0 {
			return i + bits.TrailingZeros64(x)/8
		}
		if i == 16 { // The prefix is probably long.
			for i+8+4*chunk <= n && string(a[i+8:][:4*chunk]) == string(b[i+8:][:4*chunk]) {
				i += 4 * chunk
			}
			for i+8+chunk <= n && string(a[i+8:][:chunk]) == string(b[i+8:][:chunk]) {
				i += chunk
			}
		}
	}
	for i < n && a[i] == b[i] {
		i++
	}
	return i
}
