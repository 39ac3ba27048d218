package format

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"

	"github.com/golang/snappy"
)

// Dictionary holds bytes that payloads are likely to contain, so that even short payloads compress
// well. A payload is compressed as if it followed the dictionary in one snappy block. The block's
// copy elements, which are snappy's back-references, can therefore refer to the dictionary's bytes.
// Only the dictionary's 4-byte ID and the part of the block after the dictionary are stored:
//
//	+------+------------------------------------------+
//	| id 4 | the snappy elements after the dictionary |
//	+------+------------------------------------------+
//
// The start of the block (its length, and one literal containing the dictionary) is added when the
// payload is decoded. A Dictionary is immutable and safe for concurrent use.
type Dictionary struct {
	id    uint32
	bytes []byte
	table [1 << tableBits]uint16 // hash of four bytes -> 1 + their last index in bytes
}

const (
	// LongestDictionary is the maximum length of a dictionary.
	LongestDictionary = 8 << 10
	// ShortestDictionary is the minimum length of a dictionary. A shorter one saves too little.
	ShortestDictionary = 64
	// LongestShared is the maximum length of a payload that is encoded with a dictionary. A longer
	// payload has enough repetition of its own. With this limit, indexes into the dictionary and
	// the payload, and offsets between them, fit in two bytes.
	LongestShared = 32 << 10

	tableBits        = 12
	dictionaryIDLen  = 4
	nearOffset       = 1 << 11 // a short copy takes two bytes with an offset below it, otherwise three
	shortestFarMatch = 5       // shortest match for which a copy of three bytes is used
)

// NewDictionary returns a dictionary containing b. It retains b.
func NewDictionary(b []byte) (*Dictionary, error) {
	if len(b) < ShortestDictionary || len(b) > LongestDictionary {
		return nil, fmt.Errorf("compression dictionary is %d bytes long; it must be %d to %d", len(b), ShortestDictionary, LongestDictionary)
	}
	d := &Dictionary{id: crc32.Checksum(b, castagnoli), bytes: b}
	for i := 0; i+4 <= len(b); i++ {
		d.table[hashAt(b, i)] = uint16(i + 1)
	}
	return d, nil
}

// ID returns the CRC-32C of the dictionary's bytes, which payloads use to refer to it. The engine
// never stores two dictionaries with the same ID in one file.
func (d *Dictionary) ID() uint32 { return d.id }

// Bytes returns the dictionary's bytes, which must not be changed.
func (d *Dictionary) Bytes() []byte { return d.bytes }

// DictionaryID returns the ID of the dictionary that a payload with codec Shared was encoded with.
func DictionaryID(payload []byte) (uint32, error) {
	if len(payload) < dictionaryIDLen {
		return 0, fmt.Errorf("payload of %d bytes is too short for a dictionary ID", len(payload))
	}
	return binary.BigEndian.Uint32(payload), nil
}

// Encode is like the function [Encode], but uses the dictionary. A bug in the compression could
// destroy the only copy of a state, so Encode verifies its result by decoding it. On a mismatch it
// encodes the payload without the dictionary.
func (d *Dictionary) Encode(scratch, payload []byte) (encoded []byte, codec Codec, newScratch []byte) {
	n := len(payload)
	if n < shortest || n > LongestShared {
		return Encode(scratch, payload)
	}
	text := len(d.bytes) + n
	most := dictionaryIDLen + snappy.MaxEncodedLen(n)
	if need := text + most + d.scratchLen(most, n); cap(scratch) < need {
		scratch = make([]byte, need)
	}
	scratch = scratch[:cap(scratch)]
	copy(scratch, d.bytes)
	copy(scratch[len(d.bytes):], payload)
	out := binary.BigEndian.AppendUint32(scratch[text:text:text+most], d.id)
	out = d.appendElements(out, scratch[:text])
	if len(out) >= n {
		return payload, Raw, scratch
	}
	again, _, err := d.Decode(scratch[text+most:], out, uint32(n))
	if err != nil || !bytes.Equal(again, payload) {
		return Encode(scratch, payload)
	}
	return out, Shared, scratch
}

// scratchLen returns the length of the scratch buffer that Decode needs. encoded is the length of
// the compressed payload, and n is its length after decoding. The buffer holds the decoded snappy
// block, followed by the encoded block.
func (d *Dictionary) scratchLen(encoded, n int) int {
	return len(d.bytes) + n + blockHeadLen + len(d.bytes) + encoded
}

// blockHeadLen is the maximum number of bytes that precede the dictionary in a snappy block. These
// bytes are the block's decoded length, as a varint, and the header of the literal element that
// contains the dictionary.
const blockHeadLen = binary.MaxVarintLen32 + 3

// Decode reverses d.Encode for a payload with the codec Shared. Its arguments and results are the
// same as for the function [Decode].
func (d *Dictionary) Decode(scratch, payload []byte, raw uint32) (decoded, newScratch []byte, err error) {
	id, err := DictionaryID(payload)
	switch {
	case err != nil:
		return nil, scratch, err
	case id != d.id:
		return nil, scratch, fmt.Errorf("payload needs dictionary %08x to be decompressed, but was given dictionary %08x", id, d.id)
	case raw > LongestShared:
		return nil, scratch, fmt.Errorf("%w: payload decompresses to %d bytes, but the limit for dictionary compression is %d", ErrTooLong, raw, LongestShared)
	case int(raw)/densest > len(payload):
		return nil, scratch, fmt.Errorf("payload of %d bytes cannot decode to %d bytes", len(payload), raw)
	}
	elements, whole := payload[dictionaryIDLen:], len(d.bytes)+int(raw)
	if need := d.scratchLen(len(elements), int(raw)); cap(scratch) < need {
		scratch = make([]byte, need)
	}
	scratch = scratch[:cap(scratch)]
	block := binary.AppendUvarint(scratch[whole:whole], uint64(whole))
	block = appendLiteral(block, d.bytes)
	block = append(block, elements...)
	b, err := snappy.Decode(scratch[:whole:whole], block)
	if err != nil {
		return nil, scratch, err
	}
	return b[len(d.bytes):], scratch, nil
}

// appendElements compresses a payload and appends the resulting snappy elements to dst. text is the
// dictionary followed by the payload.
func (d *Dictionary) appendElements(dst, text []byte) []byte {
	table := d.table
	literal := len(d.bytes) // index of the first byte that no element covers yet
	for at := literal; at+4 <= len(text); {
		h := hashAt(text, at)
		from := int(table[h]) - 1
		table[h] = uint16(at + 1)
		n := 0
		if from >= 0 {
			n = matchLen(text, from, at)
		}
		if n < 4 || (n < shortestFarMatch && at-from >= nearOffset) {
			at++
			continue
		}
		for at > literal && from > 0 && text[from-1] == text[at-1] {
			at--
			from--
			n++
		}
		dst = appendLiteral(dst, text[literal:at])
		dst = appendCopy(dst, at-from, n)
		for i := at + 1; i < at+n && i+4 <= len(text); i += 3 { // every third index finds nearly as much, and is faster
			table[hashAt(text, i)] = uint16(i + 1)
		}
		at += n
		literal = at
	}
	return appendLiteral(dst, text[literal:])
}

// hashAt returns the hash of the four bytes at i.
func hashAt(b []byte, i int) uint32 {
	return binary.LittleEndian.Uint32(b[i:]) * 0x9e3779b1 >> (32 - tableBits)
}

// matchLen returns the length of the common prefix of b[from:] and b[at:]. from must be less than
// at.
func matchLen(b []byte, from, at int) int {
	begin := at
	for ; at+8 <= len(b); from, at = from+8, at+8 {
		if diff := binary.LittleEndian.Uint64(b[from:]) ^ binary.LittleEndian.Uint64(b[at:]); diff != 0 {
			return at - begin + bits.TrailingZeros64(diff)/8
		}
	}
	for at < len(b) && b[from] == b[at] {
		from, at = from+1, at+1
	}
	return at - begin
}

// appendLiteral appends a snappy literal element that contains literal, which may be up to 64 KiB
// long. It appends nothing if literal is empty.
func appendLiteral(dst, literal []byte) []byte {
	switch n := len(literal) - 1; {
	case n < 0:
		return dst
	case n < 60:
		dst = append(dst, byte(n)<<2)
	case n < 1<<8:
		dst = append(dst, 60<<2, byte(n))
	default:
		dst = append(dst, 61<<2, byte(n), byte(n>>8))
	}
	return append(dst, literal...)
}

// appendCopy appends snappy copy elements that repeat the n bytes found offset bytes earlier.
// offset is at most 64 KiB.
func appendCopy(dst []byte, offset, n int) []byte {
	for n > 0 {
		if n >= 4 && n <= 11 && offset < nearOffset {
			return append(dst, byte(offset>>8)<<5|byte(n-4)<<2|1, byte(offset))
		}
		some := min(n, 64)
		dst = append(dst, byte(some-1)<<2|2, byte(offset), byte(offset>>8))
		n -= some
	}
	return dst
}

// commonWindow is the length of the byte sequences that Common compares.
const commonWindow = 8

// Common returns bytes that the payloads share, for use as a dictionary for similar payloads.
//
// A window is any run of commonWindow consecutive bytes. Common goes through the payloads in order,
// and collects each window that occurs in at least two of them, once. The result contains nothing
// else. Windows that overlap or touch in a payload also overlap or touch in the result. The result
// is truncated to limit bytes.
func Common(payloads [][]byte, limit int) []byte {
	const shared, taken = -1, -2
	windows := map[uint64]int{} // 1 + index of the only payload with the window; or shared, or taken
	for i, p := range payloads {
		eachWindow(p, func(_ int, w uint64) {
			switch of := windows[w]; of {
			case 0:
				windows[w] = i + 1
			case i + 1:
			default:
				windows[w] = shared
			}
		})
	}
	var common []byte
	for _, p := range payloads {
		done := 0 // end of the last window of p that was taken
		eachWindow(p, func(end int, w uint64) {
			if windows[w] != shared {
				return
			}
			windows[w] = taken
			common = append(common, p[max(done, end-commonWindow):end]...)
			done = end
		})
	}
	return common[:min(len(common), limit)]
}

// eachWindow calls fn for each run of commonWindow consecutive bytes in p. end is the index after
// the run, and w holds the run's bytes.
func eachWindow(p []byte, fn func(end int, w uint64)) {
	var w uint64
	for i, c := range p {
		w = w<<8 | uint64(c)
		if i+1 >= commonWindow {
			fn(i+1, w)
		}
	}
}
