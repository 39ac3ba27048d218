package journal

import (
	"crypto/rand"
	"encoding/binary"
	"hash/crc32"
)

// Salt is a random value that is mixed into the checksums of records. Each Open uses a new salt, so
// that neither a record from an earlier Open nor a copy of a record inside a payload is accepted.
//
// A ring opened by Resume has records with two salts. Records with an LSN up to Until use Older,
// and later ones use Own. The record with the LSN Until may exist twice, once with each salt. Until
// is also set for a new ring that has taken over the records of another ring; Own and Older are
// then equal. In both cases, all records up to Until were already in the ring when this Salt was
// committed.
type Salt struct {
	Own, Older [8]byte
	Until      uint64 // 0 = all records have the salt Own
}

// NewSalt returns a random salt.
func NewSalt() (s Salt) {
	rand.Read(s.Own[:]) // never fails
	return s
}

func seed(salt [8]byte) uint32 { return crc32.Checksum(salt[:], castagnoli) }

// Place is the location of a record.
type Place struct {
	LSN    uint64
	Offset int64 // offset of the record's first byte in the file
	Length int   // length of the payload
}

// A record starts at a multiple of Align within the record area, and never crosses the end of a
// segment. Its layout is big-endian:
//
//	0     8       16      20       24     32    40     44     48
//	+-----+-------+-------+--------+------+-----+------+------+-----------------+
//	| lsn | place | magic | length | held | pin | body | head | payload         |
//	+-----+-------+-------+--------+------+-----+------+------+-----------------+
//	| lsn | place | payload                                                     |  each further block of Align bytes
//	+-----+-------+-------------------------------------------------------------+
//
// lsn and place form the stamp with which each block begins. place is the block's number, which
// keeps counting up when the ring wraps around, and restarts at Open. If the file is copied during
// writes, the stamp shows which write each block of the copy comes from. held and pin are the
// values of Kept.UpTo and Kept.Pin. Both are 0 if nothing is retained for a copy.
//
// The field head is the CRC-32C of bytes 0 to 43. The field body is the CRC-32C of bytes 0 to 39
// and of all bytes from 48 to the end of the payload, including stamps. Both are seeded with the
// salt and the record's offset in the record area, so a record at another offset is never accepted.
// Neither covers the padding after the payload. A valid head field proves that a record with this
// LSN was written here, even if its body is torn.
const (
	stampSize   = 16
	headerSize  = 48         // the first block's stamp included
	recordMagic = 0x73767072 // "svpr"

	firstPayload = Align - headerSize // bytes of payload in the first block
	laterPayload = Align - stampSize  // in each further one
)

// unpaddedLen returns the length of a record with n bytes of payload. The length includes the
// header and the stamps, but not the trailing padding.
func unpaddedLen(n int) int {
	if n <= firstPayload {
		return headerSize + n
	}
	return headerSize + n + stampSize*((n-firstPayload+laterPayload-1)/laterPayload)
}

// payloadOf returns the length of the payload in a record of the given unpadded length. It is the
// inverse of unpaddedLen.
func payloadOf(length int) int {
	stamps := (length - 1) / Align // those after the first block
	return length - headerSize - stampSize*stamps
}

// Span returns the number of bytes that a record with the given length of payload
// occupies in the ring.
func Span(payload int) int64 { return roundUp(int64(unpaddedLen(payload)), Align) }

// seedAt returns the checksum seed for a record at offset at of the record area. The seed differs
// for each block, because the block's index is multiplied by an odd constant. CRCs of equal bytes
// with different seeds always differ, so a record is valid only at its own offset.
func (r *ring) seedAt(at int64) uint32 { return seedAt(r.seed, at) }

func seedAt(seed uint32, at int64) uint32 { return seed ^ uint32(at/Align)*0x9e3779b1 }

// seedOf returns the checksum seed of the record b at offset at. ok is false if its header is
// invalid.
func (r *ring) seedOf(b []byte, at int64) (seed uint32, ok bool) {
	sum := binary.BigEndian.Uint32(b[44:])
	seed = r.seedAt(at)
	if crc32.Update(seed, castagnoli, b[:44]) == sum {
		return seed, true
	}
	if binary.BigEndian.Uint64(b) > r.until {
		return 0, false
	}
	seed = seedAt(r.older, at)
	return seed, crc32.Update(seed, castagnoli, b[:44]) == sum
}

// seal fills in the stamps and the header of the record b at offset at. b holds the payload split
// into blocks, without trailing padding.
func (r *ring) seal(b []byte, lsn uint64, at int64) {
	place := r.lap*uint64(r.Segments*r.Segment/Align) + uint64(at/Align)
	for block := 0; block < len(b); block += Align {
		binary.BigEndian.PutUint64(b[block:], lsn)
		binary.BigEndian.PutUint64(b[block+8:], place)
		place++
	}
	seed := r.seedAt(at)
	binary.BigEndian.PutUint32(b[16:], recordMagic)
	binary.BigEndian.PutUint32(b[20:], uint32(payloadOf(len(b))))
	binary.BigEndian.PutUint64(b[24:], r.held)
	binary.BigEndian.PutUint64(b[32:], r.pin)
	body := crc32.Update(crc32.Update(seed, castagnoli, b[:40]), castagnoli, b[headerSize:])
	binary.BigEndian.PutUint32(b[40:], body)
	binary.BigEndian.PutUint32(b[44:], crc32.Update(seed, castagnoli, b[:44]))
}

// parseHeader parses the header of a record at offset at. ok is false if no record starts there, or
// if the record would not fit into the rest of the segment.
func (r *ring) parseHeader(b []byte, at int64) (p Place, ok bool) {
	if r.Format == formatPlain {
		return r.parsePlainHeader(b, at)
	}
	if len(b) < headerSize || binary.BigEndian.Uint32(b[16:]) != recordMagic {
		return Place{}, false
	}
	if _, ok := r.seedOf(b, at); !ok {
		return Place{}, false
	}
	return r.placeIfFits(binary.BigEndian.Uint64(b), int64(binary.BigEndian.Uint32(b[20:])), at)
}

// placeIfFits returns the Place of a record with the given payload length at offset at. ok is false
// if lsn is 0, or if the record would cross the end of its segment.
func (r *ring) placeIfFits(lsn uint64, length, at int64) (p Place, ok bool) {
	if lsn == 0 || length > r.Segment || r.span(int(length)) > r.Segment-at%r.Segment {
		return Place{}, false
	}
	return Place{LSN: lsn, Offset: r.base + at, Length: int(length)}, true
}

// bodyIntact reports whether the payload after a valid header is intact.
func (r *ring) bodyIntact(b []byte, p Place) bool {
	if r.Format == formatPlain {
		return r.plainBodyIntact(b, p)
	}
	end := unpaddedLen(p.Length)
	if len(b) < end {
		return false
	}
	seed, _ := r.seedOf(b, p.Offset-r.base)
	sum := crc32.Update(seed, castagnoli, b[:40])
	return crc32.Update(sum, castagnoli, b[headerSize:end]) == binary.BigEndian.Uint32(b[40:])
}

// span is like Span, but also handles rings of format 1.
func (r *ring) span(payload int) int64 {
	if r.Format == formatPlain {
		return roundUp(plainHeaderSize+int64(payload), Align)
	}
	return Span(payload)
}

// gather copies the payload of the record b to the start of dst, omitting the header and the
// stamps, and returns the payload.
func (r *ring) gather(dst, b []byte, p Place) []byte {
	if r.Format == formatPlain {
		return dst[:copy(dst, b[plainHeaderSize:plainHeaderSize+p.Length])]
	}
	return gather(dst, b, p.Length)
}

func gather(dst, b []byte, payload int) []byte {
	n := copy(dst, b[headerSize:headerSize+min(payload, firstPayload)])
	for block := Align; n < payload; block += Align {
		n += copy(dst[n:payload], b[block+stampSize:block+stampSize+min(payload-n, laterPayload)])
	}
	return dst[:payload]
}
