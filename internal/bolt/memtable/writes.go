package memtable

import "math/bits"

// writeList holds the writes of a generation. It is allocated in fixed-size chunks, so that it can
// grow without being copied.
type writeList struct {
	pieces [][]writeRef
	n      int32
}

const writesPiece = 1 << 10

func (l *writeList) at(i int32) *writeRef { return &l.pieces[i/writesPiece][i%writesPiece] }

// add appends w to the list, and links it into m, the chain of its machine's writes.
func (l *writeList) add(w writeRef, m *machineWrites) {
	w.before = m.last
	w.jump = m.last
	if needsLongJump(m.n) {
		one := l.at(m.last)
		two := l.at(one.jump)
		w.jump = two.jump
		w.entry |= (one.entry | two.entry) & spanSnaps
	}
	if l.n%writesPiece == 0 {
		l.pieces = append(l.pieces, make([]writeRef, writesPiece))
	}
	*l.at(l.n) = w
	m.last = l.n
	m.n++
	l.n++
}

// needsLongJump reports whether a new write gets a long jump link (see writeRef). n is the number
// of earlier writes to its machine.
//
// A write's jump normally leads to the previous write. But if the next two jumps from that previous
// write have the same length, the new write's jump leads past both. Jumps therefore span 1, 3, 7,
// ... writes.
//
// The lengths of the successive jumps follow from n alone. Write n as a sum of those numbers,
// always taking the largest that fits, as in 13 = 7 + 3 + 3 (skew binary). Only the smallest term
// can occur twice, and needsLongJump reports whether it does.
func needsLongJump(n int32) bool {
	for n > 0 {
		digit := int32(1)<<(bits.Len32(uint32(n)+1)-1) - 1
		n -= digit
		if n == digit {
			return true
		}
	}
	return false
}

// oldest follows a machine's writes backward from index i, and returns the index of the oldest
// write w for which is(w) is true. The predicate must be true for write i. Once it is false for a
// write, it must be false for all older ones.
func (l *writeList) oldest(i int32, is func(*writeRef) bool) int32 {
	for {
		switch w := l.at(i); {
		case w.jump != noWrite && is(l.at(w.jump)):
			i = w.jump
		case w.before != noWrite && is(l.at(w.before)):
			i = w.before
		default:
			return i
		}
	}
}

// withSnaps searches backward from i, and returns the latest write that stores or drops snapshots,
// or noWrite.
func (l *writeList) withSnaps(i int32) int32 {
	for i != noWrite {
		switch w := l.at(i); {
		case w.entry&ownSnaps != 0:
			return i
		case w.entry&spanSnaps != 0:
			i = w.before
		default:
			i = w.jump
		}
	}
	return noWrite
}

// writeRef locates one write of a machine. It contains no pointers, so the garbage collector need
// not scan the hundreds of thousands that may exist.
//
// A machine's writes form a backward-linked list. Each write also has a jump link that skips over
// several older writes, so that any of them can be found in logarithmic time.
type writeRef struct {
	entry  uint32 // index in generation.entries; the top two bits hold snapsFlags
	from   uint32 // in the payload
	before int32  // index in writes of the machine's previous write, or noWrite
	jump   int32  // likewise, of an older write
}

const (
	ownSnaps   = 1 << 31 // the write stores or drops snapshots
	spanSnaps  = 1 << 30 // ownSnaps is set in this write, or in one that its jump skips
	snapsFlags = ownSnaps | spanSnaps
)

const noWrite = -1
