package codec

import "math/bits"

// Marks summarizes which memory the slices, maps and pointers of a value refer to. Each memory mark
// is the sum of markOf for some of them, so the order of a map's entries does not matter.
type Marks [NumMarks]int64

// NumMarks is the length of Marks.
const NumMarks = 16

const lengthBits = 24

// markOf returns the memory mark for n elements in memory that ends at the given address. The end
// of a slice stays the same when it is resliced.
func markOf(end uintptr, n int) int64 { return int64(end)<<lengthBits + int64(n) }

// NumGrowths is the number of classes that Growth distinguishes.
const NumGrowths = 8

// Growth takes the difference between two values of a memory mark, and reports whether memory was
// replaced. If so, class says roughly by how many elements it has grown.
func Growth(difference int64) (class int, replaced bool) {
	switch n := difference << (64 - lengthBits) >> (64 - lengthBits); {
	case n == difference:
		return 0, false
	case n < 0:
		return 0, true
	default:
		return min(1+bits.Len64(uint64(n)), NumGrowths-1), true
	}
}

// A MarkSet has one bit for each index of Marks.
type MarkSet uint16

// AllMarks contains every index.
const AllMarks = ^MarkSet(0)

// All yields the indexes in the set.
func (s MarkSet) All(yield func(int) bool) {
	for ; s != 0 && yield(bits.TrailingZeros16(uint16(s))); s &= s - 1 {
	}
}

// mark adds memory to the memory mark of the current field.
func (w *settling) mark(end uintptr, n int) {
	w.marks[uint(w.field+5*w.depth)%NumMarks] += markOf(end, n)
}

// markNested is like mark, but leaves the root's own fields to its Surface.
func (w *settling) markNested(end uintptr, n int) {
	if w.depth > 1 || w.field == 0 {
		w.mark(end, n)
	}
}
