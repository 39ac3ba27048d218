package format

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// A block is the payload that holds consecutive events of one machine. The seq of
// the first event is in the value's header. All numbers are varints, those marked
// ± zigzag:
//
//	+-----------+-----------+----------+-----------+-----------+
//	| last seq  | first pos | last pos | ±min time | max time  |  sub-header
//	| - first   |           | - first  |           | - min     |
//	+-----------+-----------+----------+-----------+-----------+
//	| pos - previous   | ±time - previous    | length | bytes  |  per event
//	+------------------+---------------------+--------+--------+
//
// For the first event, "previous" means the first pos and the min time of the sub-header.

// Entry is one event in a block.
type Entry struct {
	Seq, Pos uint64
	Time     int64
	Bytes    []byte
}

// entryOverhead estimates how many bytes an event's varints occupy in a block. Large jumps in pos
// or time take more.
const entryOverhead = 8

// BlockSize estimates the number of bytes that an event occupies in a block.
func BlockSize(e []byte) int { return len(e) + entryOverhead }

// AppendBlock encodes entries as a block and appends the block to dst. There must be at least one
// entry. The seqs must be consecutive, and the positions ascending.
func AppendBlock(dst []byte, entries []Entry) []byte {
	first, last := &entries[0], &entries[len(entries)-1]
	minTime, maxTime := first.Time, first.Time
	for i := range entries {
		minTime, maxTime = min(minTime, entries[i].Time), max(maxTime, entries[i].Time)
	}
	b := binary.AppendUvarint(dst, last.Seq-first.Seq)
	b = binary.AppendUvarint(b, first.Pos)
	b = binary.AppendUvarint(b, last.Pos-first.Pos)
	b = binary.AppendVarint(b, minTime)
	b = binary.AppendUvarint(b, uint64(maxTime)-uint64(minTime))
	pos, time := first.Pos, minTime
	for i := range entries {
		e := &entries[i]
		b = binary.AppendUvarint(b, e.Pos-pos)
		b = binary.AppendVarint(b, e.Time-time)
		b = binary.AppendUvarint(b, uint64(len(e.Bytes)))
		b = append(b, e.Bytes...)
		pos, time = e.Pos, e.Time
	}
	return b
}

// Block reads a block, event by event.
type Block struct {
	First, Last       uint64 // seqs
	FirstPos, LastPos uint64
	MinTime, MaxTime  int64

	entry Entry // the one that Next returned last
	rest  wire.Reader
	left  uint64
}

// ParseBlock validates the entire block b and returns a reader positioned at its first event. first
// is the seq in the value's header. The Block retains b.
func ParseBlock(b []byte, first uint64) (Block, error) {
	r := wire.Reader{B: b}
	span := r.Uvarint()
	pos := r.Uvarint()
	posSpan := r.Uvarint()
	minTime := r.Varint()
	timeSpan := r.Uvarint()
	switch {
	case r.Bad:
		return Block{}, errShortBlock
	case span >= uint64(len(b))/3 || first+span < first: // an event occupies at least three bytes
		return Block{}, fmt.Errorf("block of %d bytes cannot hold %d events after event %d", len(b), span, first)
	case pos+posSpan < pos || posSpan < span:
		return Block{}, fmt.Errorf("block of %d events specifies an invalid range of %d positions for those events", span+1, posSpan+1)
	}
	block := Block{
		First: first, Last: first + span,
		FirstPos: pos, LastPos: pos + posSpan,
		MinTime: minTime, MaxTime: int64(uint64(minTime) + timeSpan),
		entry: Entry{Seq: first - 1, Pos: pos, Time: minTime},
		rest:  r,
		left:  span + 1,
	}
	for range block.left {
		pos += r.Uvarint()
		r.Varint()
		r.Bytes()
	}
	switch {
	case r.Bad:
		return Block{}, errShortBlock
	case pos != block.LastPos:
		return Block{}, fmt.Errorf("block's last event has position %d, but the block's header specifies %d", pos, block.LastPos)
	case len(r.B) > 0:
		return Block{}, fmt.Errorf("block has %d bytes after its last event", len(r.B))
	}
	return block, nil
}

// Next returns the next event; ok is false after the last one. e.Bytes aliases the bytes of the
// block.
func (b *Block) Next() (e Entry, ok bool) {
	if b.left == 0 {
		return Entry{}, false
	}
	b.left--
	b.entry.Seq++
	b.entry.Pos += b.rest.Uvarint()
	b.entry.Time += b.rest.Varint()
	b.entry.Bytes = b.rest.Bytes()
	return b.entry, true
}

// BlockEnd returns the last seq of a block, given its first seq and b, a prefix of its payload. b
// must have at least 10 bytes, unless the block is shorter.
func BlockEnd(b []byte, first uint64) uint64 {
	r := wire.Reader{B: b}
	return first + r.Uvarint()
}

var errShortBlock = errors.New("block is truncated")
