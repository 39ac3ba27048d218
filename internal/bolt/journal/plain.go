package journal

import (
	"encoding/binary"
	"hash/crc32"
)

// plainHeaderSize is the header size in ring format 1, which is read but never written. Such a
// record consists of: magic (4 bytes), payload length (4), LSN (8), CRC-32C of these 16 bytes and
// the payload (4), CRC-32C of the preceding 20 bytes (4), and the payload. Its blocks have no
// stamps.
const plainHeaderSize = 24

func (r *ring) parsePlainHeader(b []byte, at int64) (p Place, ok bool) {
	if len(b) < plainHeaderSize || binary.BigEndian.Uint32(b) != recordMagic {
		return Place{}, false
	}
	if crc32.Update(r.seedAt(at), castagnoli, b[:20]) != binary.BigEndian.Uint32(b[20:]) {
		return Place{}, false
	}
	return r.placeIfFits(binary.BigEndian.Uint64(b[8:]), int64(binary.BigEndian.Uint32(b[4:])), at)
}

func (r *ring) plainBodyIntact(b []byte, p Place) bool {
	if len(b) < plainHeaderSize+p.Length {
		return false
	}
	sum := crc32.Update(r.seedAt(p.Offset-r.base), castagnoli, b[:16])
	return crc32.Update(sum, castagnoli, b[plainHeaderSize:plainHeaderSize+p.Length]) == binary.BigEndian.Uint32(b[16:])
}
