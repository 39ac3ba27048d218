package codec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// A mapEntry locates one encoded map entry in the output b. The entry is b[from:to], and its value
// is b[value:to]. Entries are sorted by number, and then by b[text:value], which is part of the
// key.
type mapEntry struct {
	number                uint64 // the sort key, if the key is an integer
	from, text, value, to int
}

// A rank stands for an entry while the entries are sorted.
type rank struct {
	digits uint64 // the entry's number, or eight bytes of its text
	entry  int
}

// fewRanks is the most entries that are sorted by comparing them.
var fewRanks = threshold.New("codec.fewRanks", 12, 1)

// maxDigits is how many bytes of a text are sorted as digits. It limits the recursion.
const maxDigits = 64

// A keySorter sorts the entries of one map.
type keySorter struct {
	b       []byte
	entries []mapEntry
}

// sort reorders the encoded entries of a map by key, in place. The entries must take up all of
// b[start:].
func (w *writer) sort(b []byte, start int, entries []mapEntry) {
	n := len(entries)
	if w.err != nil || n < 2 {
		return
	}
	s := keySorter{b, entries}
	w.scratch.ranks = slices.Grow(w.scratch.ranks[:0], 2*n)
	ranks, spare := w.scratch.ranks[:n], w.scratch.ranks[n:2*n]
	for i := range entries {
		ranks[i] = rank{entries[i].number, i}
	}
	s.sort(ranks, spare, 0)
	for i := 1; w.odd && i < n; i++ {
		if s.compare(ranks[i-1], ranks[i]) == 0 {
			w.err = errors.New("two keys of a map have the same encoding: " + useDocumentKeys)
		}
	}
	unsorted := append(w.scratch.copy[:0], b[start:]...)
	w.scratch.copy = unsorted
	at := start
	for _, r := range ranks {
		e := &entries[r.entry]
		at += copy(b[at:], unsorted[e.from-start:e.to-start])
	}
}

// sort is a radix sort that begins with the most significant digit. The keys of ranks are equal up
// to their digits, which are followed by the byte next of their texts. spare is as long as ranks.
func (s *keySorter) sort(ranks, spare []rank, next int) {
	var differ uint64
	for _, r := range ranks {
		differ |= r.digits ^ ranks[0].digits
	}
	switch {
	case differ == 0 && next < maxDigits:
		for i, r := range ranks {
			e := &s.entries[r.entry]
			var digits [8]byte
			copy(digits[:], s.b[min(e.text+next, e.value):e.value])
			ranks[i].digits = binary.BigEndian.Uint64(digits[:])
		}
		s.sort(ranks, spare, next+8)
		return
	case differ == 0 || len(ranks) <= fewRanks:
		slices.SortFunc(ranks, s.compare)
		return
	}
	shift := max(bits.Len64(differ)-8, 0) & 63
	var ends [256]int32
	for _, r := range ranks {
		ends[byte(r.digits>>shift)]++
	}
	var sum int32
	for digit, n := range &ends {
		ends[digit] = sum
		sum += n
	}
	for _, r := range ranks {
		end := &ends[byte(r.digits>>shift)]
		spare[*end] = r
		*end++
	}
	copy(ranks, spare)
	var from int32
	for _, end := range &ends {
		if end-from > 1 {
			s.sort(ranks[from:end], spare[from:end], next)
		}
		from = end
	}
}

// compare compares two keys that are equal up to their digits.
func (s *keySorter) compare(x, y rank) int {
	if x.digits != y.digits {
		return cmp.Compare(x.digits, y.digits)
	}
	e, f := &s.entries[x.entry], &s.entries[y.entry]
	return bytes.Compare(s.b[e.text:e.value], s.b[f.text:f.value])
}
