package format

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// A payload that would make a value longer than LongestValue is split into pieces, each of which is
// a value with FlagPiece. This is because bbolt never splits a leaf with fewer than five keys, so
// changing one long value would also rewrite its neighbors.
//
// The payload of a piece has this layout, with big-endian numbers:
//
//	+---------+---------+--------------+-----------+-------+
//	| piece 4 | count 4 | total length | total crc | bytes |
//	|         |         |      4       |     4     |       |
//	+---------+---------+--------------+-----------+-------+
//
// Pieces are numbered from 0. The total length and total crc (CRC-32C) describe the encoded payload
// before it was split. They prevent pieces of two different versions from being combined.

// LongestValue is the maximum length of a stored value, including its header. A payload that does
// not fit is split into pieces.
const LongestValue = 2000

const (
	pieceHeaderLen = 16
	pieceLen       = LongestValue - HeaderLen - pieceHeaderLen
)

// Pieces returns the number of values needed to store an encoded payload of n bytes.
func Pieces(n int) int {
	if n <= LongestValue-HeaderLen {
		return 1
	}
	return (n + pieceLen - 1) / pieceLen
}

// PieceOf decodes the payload of a piece and returns the piece's number, the number of pieces and
// the checksum of the unsplit payload. ok is false if payload is too short to be a piece.
func PieceOf(payload []byte) (piece, count, sum uint32, ok bool) {
	if len(payload) < pieceHeaderLen {
		return 0, 0, 0, false
	}
	return binary.BigEndian.Uint32(payload), binary.BigEndian.Uint32(payload[4:]), binary.BigEndian.Uint32(payload[12:]), true
}

// Cutter splits a payload into values of at most LongestValue bytes, and returns them one at a
// time.
type Cutter struct {
	header  Header
	payload []byte
	sum     uint32
	count   int
	next    int
}

// Cut returns a Cutter for an encoded payload. It retains payload.
func Cut(h Header, payload []byte) Cutter {
	c := Cutter{header: h, payload: payload, count: Pieces(len(payload))}
	if c.count > 1 {
		c.header.Flags |= FlagPiece
		c.sum = crc32.Checksum(payload, castagnoli)
	}
	return c
}

// Next appends the next value to dst and returns its piece number; ok is false when
// no value is left.
func (c *Cutter) Next(dst []byte) (value []byte, piece uint32, ok bool) {
	if c.next == c.count {
		return dst, 0, false
	}
	piece = uint32(c.next)
	c.next++
	if c.count == 1 {
		return AppendValue(dst, &c.header, c.payload, nil), 0, true
	}
	var head [pieceHeaderLen]byte
	binary.BigEndian.PutUint32(head[0:], piece)
	binary.BigEndian.PutUint32(head[4:], uint32(c.count))
	binary.BigEndian.PutUint32(head[8:], uint32(len(c.payload)))
	binary.BigEndian.PutUint32(head[12:], c.sum)
	from := int(piece) * pieceLen
	part := c.payload[from:min(from+pieceLen, len(c.payload))]
	return AppendValue(dst, &c.header, head[:], part), piece, true
}

// Joiner reassembles a payload from its values. Call Add for each value, in piece order, and then
// Whole, which returns the payload decrypted with Keys. After Reset, a Joiner can be used for
// another payload; it keeps its buffer and its keys.
type Joiner struct {
	Keys *Keyring

	header  Header
	added   uint32
	count   uint32
	length  uint32
	sum     uint32
	whole   []byte // the borrowed payload of a value that was not cut
	scratch []byte
}

// Reset discards the values that were added, so that j can reassemble another payload.
func (j *Joiner) Reset() { *j = Joiner{Keys: j.Keys, scratch: j.scratch} }

// Add adds one stored value. piece is the piece number in the value's bbolt key. The error matches
// ErrTooLong if the payload exceeds limit bytes. An unsplit value is not copied, so it must stay
// valid as long as the result of Whole is in use.
func (j *Joiner) Add(piece uint32, value []byte, limit int) error {
	h, payload, err := ParseSealed(value, limit)
	if err != nil {
		return err
	}
	if piece != j.added {
		return fmt.Errorf("piece %d of a split value is missing", j.added)
	}
	if j.added > 0 && j.count <= 1 {
		return fmt.Errorf("found an extra piece %d after a value that was not split", piece)
	}
	if h.Flags&FlagPiece == 0 {
		if piece != 0 {
			return fmt.Errorf("piece %d of a split value is wrongly marked as a complete value", piece)
		}
		j.header = h
		j.whole = payload
		j.added = 1
		j.count = 1
		return nil
	}
	return j.addPiece(h, piece, payload, limit)
}

func (j *Joiner) addPiece(h Header, piece uint32, payload []byte, limit int) error {
	if len(payload) <= pieceHeaderLen || len(payload) > pieceHeaderLen+pieceLen {
		return fmt.Errorf("piece %d of a split value has an invalid length of %d bytes", piece, len(payload))
	}
	number := binary.BigEndian.Uint32(payload[0:])
	count := binary.BigEndian.Uint32(payload[4:])
	length := binary.BigEndian.Uint32(payload[8:])
	sum := binary.BigEndian.Uint32(payload[12:])
	switch {
	case number != piece:
		return fmt.Errorf("piece %d of a split value is wrongly numbered %d", piece, number)
	case uint64(length) > uint64(limit):
		return fmt.Errorf("%w: split value of %d bytes in total, the limit is %d", ErrTooLong, length, limit)
	case length > 1<<31-1 || int(count) != Pieces(int(length)) || count < 2 || piece >= count:
		return fmt.Errorf("piece %d of a split value has an inconsistent header: it specifies %d pieces and a total length of %d bytes", piece, count, length)
	}
	if piece == 0 {
		j.header = h
		j.count = count
		j.length = length
		j.sum = sum
		j.scratch = j.scratch[:0]
	} else if h != j.header || count != j.count || length != j.length || sum != j.sum {
		return fmt.Errorf("piece %d belongs to another value: its header differs from the header of the first piece", piece)
	}
	j.scratch = append(j.scratch, payload[pieceHeaderLen:]...)
	j.added++
	return nil
}

// Whole returns the header and the complete payload, which is verified and decrypted, but not
// decompressed. Call it only once per payload. The payload is valid until the next Reset or Add. If
// it was not split, it may also alias the value that was passed to Add.
func (j *Joiner) Whole() (Header, []byte, error) {
	if j.added == 0 || j.added != j.count {
		return j.header, nil, fmt.Errorf("a split value is incomplete: pieces from %d on are missing", j.added)
	}
	h := j.header
	if h.Flags&FlagPiece == 0 {
		payload, scratch, err := j.Keys.Open(j.scratch, &h, j.whole)
		j.scratch = scratch
		return h, payload, err
	}
	h.Flags &^= FlagPiece
	if uint64(len(j.scratch)) != uint64(j.length) {
		return h, nil, fmt.Errorf("the joined pieces of a split value have %d bytes, but their headers specify %d", len(j.scratch), j.length)
	}
	if sum := crc32.Checksum(j.scratch, castagnoli); sum != j.sum {
		return h, nil, fmt.Errorf("the joined pieces of a split value have checksum %08x, but their headers specify %08x", sum, j.sum)
	}
	if h.Flags&FlagEncrypted == 0 {
		return h, j.scratch, nil
	}
	h.Flags &^= FlagEncrypted
	payload, err := j.Keys.open(&h, j.scratch)
	return h, payload, err
}
