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

// A mapEntry locates one encoded map entry, b[from:to], in the output b. Integer keys are sorted by
// value, and all others by their text: the content of a string, or else the entire encoding.
type mapEntry struct {
	digits   uint64 // an integer key; or eight bytes of the text, at first its beginning
	from, to int
}

// digitsOf returns the first eight bytes of text, padded with zeros.
func digitsOf(text []byte) (digits uint64) {
	if len(text) >= 8 {
		return binary.BigEndian.Uint64(text)
	}
	for i, c := range text {
		digits |= uint64(c) << (56 - 8*i)
	}
	return digits
}

// fewEntries is the most entries that are sorted by comparing them.
var fewEntries = threshold.New("codec.fewEntries", 12, 1)

// maxDigits is how many bytes of a text are sorted as digits. It limits the recursion.
const maxDigits = 64

// A keySorter sorts the entries of one map.
type keySorter struct {
	b       []byte
	strings bool // the keys are sorted as strings
}

// text returns the text of the key that starts at s.b[from].
func (s *keySorter) text(from int) []byte {
	if s.strings {
		text, _, _ := readText(s.b, from)
		return text
	}
	return s.b[from:skip(s.b, from)]
}

// sort reorders the encoded entries of a map by key, in place. The entries must take up all of
// s.b[start:].
func (w *writer) sort(s keySorter, start int, entries []mapEntry) {
	n := len(entries)
	if w.err != nil || n < 2 {
		return
	}
	w.scratch.spare = slices.Grow(w.scratch.spare[:0], n)
	s.sort(entries, w.scratch.spare[:n], 8)
	for i := 1; w.odd && i < n; i++ {
		if s.compare(entries[i-1], entries[i]) == 0 {
			w.err = errors.New("two keys of a map have the same encoding: " + useDocumentKeys)
		}
	}
	unsorted := append(w.scratch.copy[:0], s.b[start:]...)
	w.scratch.copy = unsorted
	at := start
	for _, e := range entries {
		at += copy(s.b[at:], unsorted[e.from-start:e.to-start])
	}
}

// sort is a radix sort that begins with the most significant digit. The keys of entries are equal up
// to their digits, which are followed by the byte next of their texts. spare is as long as entries.
func (s *keySorter) sort(entries, spare []mapEntry, next int) {
	var differ uint64
	for _, e := range entries {
		differ |= e.digits ^ entries[0].digits
	}
	switch {
	case differ == 0 && next < maxDigits:
		for i, e := range entries {
			text := s.text(e.from)
			entries[i].digits = digitsOf(text[min(next, len(text)):])
		}
		s.sort(entries, spare, next+8)
		return
	case differ == 0 || len(entries) <= fewEntries:
		slices.SortFunc(entries, s.compare)
		return
	}
	shift := max(bits.Len64(differ)-8, 0) & 63
	var ends [256]int32
	for _, e := range entries {
		ends[byte(e.digits>>shift)]++
	}
	var sum int32
	for digit, n := range &ends {
		ends[digit] = sum
		sum += n
	}
	for _, e := range entries {
		end := &ends[byte(e.digits>>shift)]
		spare[*end] = e
		*end++
	}
	copy(entries, spare)
	var from int32
	for _, end := range &ends {
		if end-from > 1 {
			s.sort(entries[from:end], spare[from:end], next)
		}
		from = end
	}
}

// compare compares two keys that are equal up to their digits.
func (s *keySorter) compare(x, y mapEntry) int {
	if x.digits != y.digits {
		return cmp.Compare(x.digits, y.digits)
	}
	return bytes.Compare(s.text(x.from), s.text(y.from))
}
