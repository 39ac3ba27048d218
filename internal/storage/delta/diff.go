package delta

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/bits"

	"github.com/liap-tui/savepoint/internal/run/buffers"
)

const (
	minCopy    = 6  // a shorter copy saves nothing
	minMoved   = 12 // a shorter copy from another place is left to the engine's compression
	nearby     = 96 // how many bytes of the base are searched after the previous copy
	stride     = 4  // they are searched for only one in this many probes of a literal
	maxStep    = 15 // the most bytes between two probes of a long literal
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
	buffers.Put(s.blocks)
	return appendLiteral(dst, result[s.done:])
}

func appendLiteral(dst, literal []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(literal))), literal...)
}

// A search finds the parts of a result that its base has too.
type search struct {
	base, result []byte
	end, done    int // where the previous copy ends in base and in result

	missed int    // bytes of result at which no copy was found
	blocks []byte // positions in base, of 4 bytes each, by the hash of the block there; nil until needed
}

// A span is a part of the base.
type span struct{ from, size int }

// next returns the next copy and its position in the result. The span is empty if there is none.
//
// The longer a literal becomes, the fewer of its positions are probed. That loses only short copies,
// because a copy is extended backward. The steps are odd, so that they reach the start of a block.
func (s *search) next() (at int, found span) {
	base, result := s.base, s.result
	at = s.done
	for probe := uint(0); at+minCopy <= len(result); probe++ {
		first := binary.LittleEndian.Uint32(result[at:])
		likely := [...]int{
			s.end + at - s.done,          // A value was replaced by one of the same size.
			len(base) - len(result) + at, // This was the last change.
			s.end,                        // Something was inserted.
		}
		found = span{}
		if has(base, likely[0], first) || has(base, likely[1], first) || has(base, likely[2], first) {
			for _, from := range likely {
				found = s.longer(found, at, from, minCopy)
			}
		}
		if found.size < nearby && at+minMoved <= len(result) {
			if probe%stride == 0 || found.size > 0 {
				found = s.longer(found, at, s.findNearby(at), minMoved) // Something was removed.
			}
			if s.missed >= indexAfter && at+blockSize <= len(result) {
				if from := s.findBlock(at); has(base, from, first) {
					found = s.longer(found, at, from, blockSize)
				}
			}
		}
		if found.size == 0 {
			step := min((at-s.done)/blockSize|1, maxStep)
			s.missed += step
			at += step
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

// has reports whether the four bytes of b at position i are those of word.
func has(b []byte, i int, word uint32) bool {
	return i >= 0 && i < len(b)-3 && binary.LittleEndian.Uint32(b[i:i+4]) == word
}

// longer returns the copy from a position of the base to one of the result, if it is longer than
// best and has at least the given size. Otherwise it returns best.
func (s *search) longer(best span, at, from, least int) span {
	if from < 0 || from >= len(s.base) || (best.size > 0 && from == best.from) {
		return best
	}
	if size := commonPrefix(s.base[from:], s.result[at:]); size > best.size && size >= least {
		return span{from, size}
	}
	return best
}

// findNearby returns a position shortly after the previous copy at which the base continues like
// the result at position at, or -1.
func (s *search) findNearby(at int) int {
	window := s.base[s.end:min(s.end+nearby, len(s.base))]
	if i := bytes.Index(window, s.result[at:at+minMoved]); i >= 0 {
		return s.end + i
	}
	return -1
}

// findBlock returns a position at which the base may have the block of the result at position at.
func (s *search) findBlock(at int) int {
	if s.blocks == nil {
		s.blocks = indexOf(s.base)
	}
	return int(binary.LittleEndian.Uint32(slotOf(s.blocks, (*[blockSize]byte)(s.result[at:]))))
}

// indexOf returns the value for search.blocks.
func indexOf(base []byte) []byte {
	size := 4 * (len(base)/blockSize*2 + 1)
	blocks := buffers.Get(size)[:size]
	clear(blocks)
	for from := len(base) - blockSize; from >= 0; from -= blockSize {
		binary.LittleEndian.PutUint32(slotOf(blocks, (*[blockSize]byte)(base[from:from+blockSize])), uint32(from))
	}
	return blocks
}

// slotOf returns the entry of an index for a block.
func slotOf(blocks []byte, block *[blockSize]byte) []byte {
	const golden = 0x9e3779b97f4a7c15
	hash := binary.LittleEndian.Uint64(block[:8]) * golden
	hash = (bits.RotateLeft64(hash, 32) ^ binary.LittleEndian.Uint64(block[8:])) * golden
	i, _ := bits.Mul64(hash, uint64(len(blocks)))
	return blocks[i&^3:][:4]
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
