package journal

import (
	"encoding/binary"
	"hash/crc32"
)

// Lone reads a single record without knowing the ring's head or salt, to salvage a corrupt file.
// The function bytes must return the first n bytes from the start of the record, or nil if the file
// ends earlier. before is the stamp of the preceding block, or nil at the start of the file. span
// is the number of bytes that the record occupies in the file. rec.Offset is always 0.
//
// Because the salt is unknown, Lone derives the checksum seed from the header checksum, and then
// verifies the body checksum with that seed. So any intact record is accepted, whichever Open wrote
// it.
//
// A block inside another record is rejected, even if the application stored bytes there that look
// like a record. Such a block is recognized by its stamp, which continues the stamp of the
// preceding block.
func Lone(bytes func(n int64) []byte, before []byte) (rec Record, span int64, ok bool) {
	b := bytes(headerSize)
	if b == nil {
		return rec, 0, false
	}
	if binary.BigEndian.Uint32(b) == recordMagic {
		return lonePlain(bytes)
	}
	lsn := binary.BigEndian.Uint64(b)
	length := int64(binary.BigEndian.Uint32(b[20:]))
	if binary.BigEndian.Uint32(b[16:]) != recordMagic || lsn == 0 || length > MaxSegment {
		return rec, 0, false
	}
	if continuesRecord(b, before) {
		return rec, 0, false
	}
	seed := seedBefore(binary.BigEndian.Uint32(b[44:]), b[:44])
	end := int64(unpaddedLen(int(length)))
	b = bytes(end)
	if b == nil {
		return rec, 0, false
	}
	sum := crc32.Update(seed, castagnoli, b[:40])
	sum = crc32.Update(sum, castagnoli, b[headerSize:])
	if sum != binary.BigEndian.Uint32(b[40:]) {
		return rec, 0, false
	}
	for at := int64(Align); at < end; at += Align {
		if binary.BigEndian.Uint64(b[at:]) != lsn {
			return rec, 0, false
		}
	}
	rec = Record{Place{LSN: lsn, Length: int(length)}, gather(make([]byte, length), b, int(length))}
	return rec, Span(int(length)), true
}

// lonePlain is Lone for a ring of format 1.
func lonePlain(bytes func(n int64) []byte) (rec Record, span int64, ok bool) {
	b := bytes(plainHeaderSize)
	length := int64(binary.BigEndian.Uint32(b[4:]))
	seed := seedBefore(binary.BigEndian.Uint32(b[20:]), b[:20])
	if length > MaxSegment {
		return rec, 0, false
	}
	b = bytes(plainHeaderSize + length)
	if b == nil {
		return rec, 0, false
	}
	sum := crc32.Update(seed, castagnoli, b[:16])
	sum = crc32.Update(sum, castagnoli, b[plainHeaderSize:])
	if sum != binary.BigEndian.Uint32(b[16:]) {
		return rec, 0, false
	}
	payload := append([]byte(nil), b[plainHeaderSize:]...)
	rec = Record{Place{LSN: binary.BigEndian.Uint64(b[8:]), Length: int(length)}, payload}
	return rec, roundUp(plainHeaderSize+length, Align), true
}

// IsBlock reports whether b looks like the start of a block of a ring: either the first block of a
// record, or a later block of the same record as the preceding block. before holds the first bytes
// of the preceding block.
func IsBlock(b, before []byte) bool {
	startsRecord := len(b) >= headerSize && binary.BigEndian.Uint32(b[16:]) == recordMagic
	return startsRecord || continuesRecord(b, before)
}

// continuesRecord reports whether two blocks are consecutive blocks of one record, judging by their
// stamps. before holds the first bytes of the earlier block, and b holds the first bytes of the
// later one.
func continuesRecord(b, before []byte) bool {
	if len(b) < stampSize || len(before) < stampSize {
		return false
	}
	lsn, place := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	lsnBefore, placeBefore := binary.BigEndian.Uint64(before), binary.BigEndian.Uint64(before[8:])
	return lsn != 0 && lsn == lsnBefore && place == placeBefore+1
}

// RecordMagic returns the magic number that every record header contains at offset 16.
func RecordMagic() []byte { return binary.BigEndian.AppendUint32(nil, recordMagic) }

// topBytes maps the highest byte of each entry in the CRC-32C table to the entry's index.
var topBytes = func() (index [256]byte) {
	for i, v := range castagnoli {
		index[v>>24] = byte(i)
	}
	return index
}()

// seedBefore runs CRC-32C backward: it returns the initial value (seed) for which the checksum of b
// equals sum.
func seedBefore(sum uint32, b []byte) uint32 {
	state := ^sum
	for i := len(b) - 1; i >= 0; i-- {
		index := topBytes[state>>24]
		state = (state^castagnoli[index])<<8 | uint32(index^b[i])
	}
	return ^state
}
