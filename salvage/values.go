package salvage

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/liap-tui/savepoint/internal/bolt/sorter"
)

// foundValue is the location of an intact value, or of one of its pieces.
type foundValue struct {
	number uint64 // of the machine
	part   foundPart
	seq    uint64
	sum    uint32 // checksum of the entire value, shared by all of its pieces
	piece  uint32

	count uint32 // of pieces
	last  uint64 // of a block: the last seq; of a purged range: the last number; of a head: trims and edits
	lsn   uint64 // LSN of its journal record, if the value is in salvage.aside; 0 = it is in a page
	page  uint64
	at    int64
	size  uint32
	flags uint8
	key   []byte // the machine key; set only for a head
}

// compareWritten orders two values by when they were written to the journal. Values in pages come
// first, and are equal. One journal record can hold several writes to a machine, so its values are
// ordered by their offsets in salvage.aside. A foundDrop has the offset of the value that follows it.
func (f *foundValue) compareWritten(g *foundValue) int {
	if f.lsn > 0 && f.lsn == g.lsn {
		return cmp.Compare(f.at, g.at)
	}
	return cmp.Compare(f.lsn, g.lsn)
}

// foundPart is the type of a found value. A machine's values are sorted by type first.
type foundPart uint8

const (
	foundPurged foundPart = iota + 1 // two entries of the numbers bucket were adjacent, so the numbers between them had been purged
	foundNumber
	foundHead
	foundSnapshot
	foundDrop // a snapshot that a write in the journal removes
	foundBlock
	partPage // of the index: number is its first position, seq the complement of its last
	partSummary
)

// The flags of a foundValue.
const (
	isCorrupt   = 1 << 0 // the value is corrupt; at is its offset
	isEncrypted = 1 << 1 // unreadable: encrypted, or in a newer format
	isShared    = 1 << 2 // compressed with a dictionary
)

// sameValue is the number of leading bytes of an encoded foundValue that identify the value. Copies
// of one value in different pages agree in these bytes.
const sameValue = 25

func (f *foundValue) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, f.number)
	b = append(b, byte(f.part))
	b = binary.BigEndian.AppendUint64(b, f.seq)
	b = binary.BigEndian.AppendUint32(b, f.sum)
	b = binary.BigEndian.AppendUint32(b, f.piece)
	b = binary.BigEndian.AppendUint32(b, f.count)
	b = binary.BigEndian.AppendUint64(b, f.last)
	b = binary.BigEndian.AppendUint64(b, f.lsn)
	b = binary.BigEndian.AppendUint64(b, f.page)
	b = binary.BigEndian.AppendUint64(b, uint64(f.at))
	b = binary.BigEndian.AppendUint32(b, f.size)
	return append(append(b, f.flags), f.key...)
}

func (f *foundValue) parse(b []byte) {
	n := binary.BigEndian
	*f = foundValue{
		number: n.Uint64(b),
		part:   foundPart(b[8]),
		seq:    n.Uint64(b[9:]),
		sum:    n.Uint32(b[17:]),
		piece:  n.Uint32(b[21:]),
		count:  n.Uint32(b[25:]),
		last:   n.Uint64(b[29:]),
		lsn:    n.Uint64(b[37:]),
		page:   n.Uint64(b[45:]),
		at:     int64(n.Uint64(b[53:])),
		size:   n.Uint32(b[61:]),
		flags:  b[65],
	}
	if len(b) > 66 {
		f.key = bytes.Clone(b[66:])
	}
}

// eachNumber reads the foundValues in the given sorter, and calls fn once for each machine number,
// with all values that have that number. If there are several copies of a value, it passes only
// one, preferring a live copy.
func eachNumber(from *sorter.Sorter, live func(*foundValue) bool, fn func([]foundValue) error) error {
	var all []foundValue
	var before []byte
	err := from.Each(func(rec []byte) error {
		var f foundValue
		f.parse(rec)
		if len(all) > 0 && all[0].number != f.number {
			if err := fn(all); err != nil {
				return err
			}
			all = all[:0]
		} else if len(all) > 0 && bytes.Equal(before, rec[:sameValue]) {
			have := &all[len(all)-1]
			outdated := !live(have) || f.compareWritten(have) > 0
			if outdated && live(&f) {
				*have = f
			}
			return nil
		}
		before = append(before[:0], rec[:sameValue]...)
		all = append(all, f)
		return nil
	})
	if err == nil && len(all) > 0 {
		err = fn(all)
	}
	return err
}
