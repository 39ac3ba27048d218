package codec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/run/buffers"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A region is the range of memory that a pointer, slice or map refers to. The region of a map is a
// single byte at the map's address, which stands for the entire map.
type region struct {
	start, end uintptr // for a slice, up to its capacity
	live       uintptr // total size of a slice's elements, up to its length
	item       uintptr // size of a pointer's target, or of an element
	kind       reflect.Kind
}

// A collection is the state of the second walk of Settle. It holds all memory regions that the
// value refers to, and records which of them overlap.
type collection struct {
	met     []region
	enough  int        // number of regions at which to compare them next
	crowded []region   // memory shared by slices, which must be copied
	fatal   *[2]region // two overlapping regions that copying cannot separate
}

// compareFirst is the number of regions that the second walk collects before it first checks them
// for overlaps. The check cannot wait until the walk ends, because the walk of a cyclic value would
// never end.
var compareFirst = threshold.New("codec.compareFirst", 1024, 1)

// add records a region. It returns errUnsettled to end the walk early if it finds an overlap that
// copying cannot fix, or if most regions are repeats, as in a cyclic value.
func (c *collection) add(r region) error {
	c.met = append(c.met, r)
	if len(c.met) < max(c.enough, compareFirst) {
		return nil
	}
	c.enough = 2 * len(c.met)
	c.compare()
	repeated := 0
	for i := 1; i < len(c.met); i++ {
		if c.met[i] == c.met[i-1] {
			repeated++
		}
	}
	if c.fatal != nil || repeated > len(c.met)/2 {
		return errUnsettled
	}
	return nil
}

// compare finds the regions that share memory.
func (c *collection) compare() {
	met := c.met
	slices.SortFunc(met, func(a, b region) int { return cmp.Compare(a.start, b.start) })
	c.crowded = c.crowded[:0]
	from, end := 0, uintptr(0) // the current run of overlapping regions
	for i := range met {
		r := &met[i]
		if r.start >= end {
			from, end = i, r.end
			continue
		}
		for j := i - 1; j >= from && c.fatal == nil; j-- {
			if met[j].end > r.start && conflict(&met[j], r) {
				c.fatal = &[2]region{met[j], *r}
			}
		}
		end = max(end, r.end)
		if n := len(c.crowded); n > 0 && c.crowded[n-1].start == met[from].start {
			c.crowded[n-1].end = end
		} else {
			c.crowded = append(c.crowded, region{start: met[from].start, end: end})
		}
	}
}

// conflict reports whether two overlapping regions cannot be separated by copying a slice. That is
// the case if a pointer or a map is reachable twice, or if a pointer points to an element of a
// slice. In contrast, a pointer p to an array does not conflict with the slice p[:], because that
// slice can be copied like any other.
func conflict(a, b *region) bool {
	if a.kind == reflect.Slice && b.kind == reflect.Slice {
		return false
	}
	if b.kind == reflect.Slice {
		a, b = b, a
	}
	if a.kind != reflect.Slice {
		return true
	}
	return b.item <= a.item && b.start < a.start+a.live && a.start < b.end
}

// isCrowded reports whether r, the region of a slice, overlaps memory that several parts of the
// value share.
func (c *collection) isCrowded(r region) bool {
	i, _ := slices.BinarySearchFunc(c.crowded, r.start, func(x region, at uintptr) int {
		if x.end <= at {
			return -1
		}
		return 1
	})
	return i < len(c.crowded) && c.crowded[i].start < r.end
}

// meet records r, the memory that a pointer, slice or map refers to. The result own is true if r
// belongs to a slice that shares memory, and the caller must replace that slice with a copy.
func (w *settling) meet(r region) (own bool, err error) {
	if w.collection == nil {
		if !w.spans.add(r.start, r.end) {
			return false, errUnsettled
		}
		return false, nil
	}
	return w.meetAgain(r)
}

// meetAgain implements meet for the second and third walks.
func (w *settling) meetAgain(r region) (own bool, err error) {
	if w.repair == nil {
		return false, w.collection.add(r)
	}
	crowded := r.kind == reflect.Slice && w.repair.isCrowded(r)
	if err = w.repair.look(r); err == nil && crowded && w.repair.fatal == nil {
		err = w.wouldChange("shares memory with another slice")
	}
	return crowded && !w.keep, err
}

// A repair is the state of the third walk, which copies shared slices and reports errors. It tracks
// the current path for use in those errors.
type repair struct {
	*collection
	path  []step
	count int    // number of regions seen
	first region // the first of the two fatal regions, once it has been seen
	at    string // its path
}

// look returns an error if r and an earlier region share memory and cannot be separated.
func (w *repair) look(r region) error {
	w.count++
	if w.count > maxElements {
		return w.fail("has more than %d elements, or contains itself: split the data over several machines, or replace the pointer that forms a cycle with an index", maxElements)
	}
	if w.fatal == nil || (r != w.fatal[0] && r != w.fatal[1]) {
		return nil
	}
	if w.first == (region{}) {
		w.first, w.at = r, w.where()
		return nil
	}
	if r == w.first && w.fatal[0] != w.fatal[1] {
		return nil
	}
	inner, outer := w.where(), w.at
	switch {
	case r.kind == reflect.Map:
		return fmt.Errorf("%s is the same map as %s: copy it with maps.Clone, or %s, which preserves shared maps", inner, outer, useKeep)
	case r == w.first:
		return fmt.Errorf("%s is the same pointer as %s: %s", inner, outer, unshare)
	case r.end-r.start > w.first.end-w.first.start || r.kind == reflect.Slice:
		inner, outer = outer, inner
	}
	return fmt.Errorf("%s points into %s: %s", inner, outer, unshare)
}

// A step is one element of a path: a field name, a map key or an index.
type step struct {
	name  string
	key   reflect.Value
	index int
}

func (w *settling) push(s step) {
	if w.repair != nil {
		w.repair.path = append(w.repair.path, s)
	}
}

func (w *settling) pop() {
	if w.repair != nil {
		w.repair.path = w.repair.path[:len(w.repair.path)-1]
	}
}

// where returns the path of the current value.
func (w *repair) where() string {
	if len(w.path) == 0 {
		return "the value itself"
	}
	var b strings.Builder
	for _, p := range w.path {
		switch {
		case p.name != "":
			b.WriteString("." + p.name)
		case !p.key.IsValid():
			fmt.Fprintf(&b, "[%d]", p.index)
		case p.key.Kind() == reflect.String:
			fmt.Fprintf(&b, "[%q]", p.key.String())
		default:
			fmt.Fprintf(&b, "[%v]", p.key)
		}
	}
	return strings.TrimPrefix(b.String(), ".")
}

// fail returns an error about the current value.
func (w *repair) fail(format string, args ...any) error {
	return fmt.Errorf("%s %s", w.where(), fmt.Sprintf(format, args...))
}

// fail returns an error about the current value. The earlier walks do not track the path, so they
// return errUnsettled and let the repair walk find the problem again.
func (w *settling) fail(format string, args ...any) error {
	if w.repair == nil {
		return errUnsettled
	}
	return w.repair.fail(format, args...)
}

// spans detects overlaps between ranges of memory. It keeps up to fewSpans ranges in a list, which
// it sorts to find overlaps. With more ranges it uses a bitmap with one bit per byte of memory, so
// that the cost per range stays constant.
type spans struct {
	few   []span
	table []block // hash table by number, with linear probing; its length is a power of two
	used  []int   // occupied indexes of table
	last  int     // index of the most recently used block

	demand buffers.Demand // for table
}

type span struct{ start, end uintptr }

// A block is the bitmap for 512 bytes of memory.
type block struct {
	number uintptr // the address divided by 512
	bits   [8]uint64
}

const blockShift = 9

var fewSpans = threshold.New("codec.fewSpans", 32, 1)

// add records a non-empty range. It returns false if it finds that the range overlaps an earlier
// one. While there are few ranges, add does not look for overlaps, so the caller must finally call
// separate.
func (s *spans) add(start, end uintptr) bool {
	if len(s.few) < fewSpans {
		s.few = append(s.few, span{start, end})
		return true
	}
	return s.addToMany(start, end)
}

func (s *spans) addToMany(start, end uintptr) bool {
	free := true
	if len(s.used) == 0 {
		for _, x := range s.few {
			free = s.mark(x.start, x.end) && free
		}
	}
	return s.mark(start, end) && free
}

// separate reports whether none of the ranges overlap.
func (s *spans) separate() bool {
	if len(s.used) > 0 {
		return true // add has already checked
	}
	few := s.few
	for i := 1; i < len(few); i++ { // insertion sort: they are few, and mostly in order
		x, j := few[i], i
		for ; j > 0 && few[j-1].start > x.start; j-- {
			few[j] = few[j-1]
		}
		few[j] = x
	}
	for i := 1; i < len(few); i++ {
		if few[i-1].end > few[i].start {
			return false
		}
	}
	return true
}

// mark sets the bits from start to end, and returns false if one is set already.
func (s *spans) mark(start, end uintptr) bool {
	for start < end {
		b := s.block(start >> blockShift)
		stop := min(end, (b.number+1)<<blockShift)
		for start < stop {
			word, from := start>>6&7, start&63
			n := min(stop-start, 64-from)
			mask := ^uint64(0) >> (64 - n) << from
			if b.bits[word]&mask != 0 {
				return false
			}
			b.bits[word] |= mask
			start += n
		}
	}
	return true
}

// block returns the block with the given number, adding it if necessary.
func (s *spans) block(number uintptr) *block {
	if len(s.used) > 0 && s.table[s.last].number == number {
		return &s.table[s.last]
	}
	if 2*len(s.used) >= len(s.table) {
		s.grow()
	}
	i := s.place(number)
	if s.table[i].number == 0 {
		s.table[i].number = number
		s.used = append(s.used, i)
	}
	s.last = i
	return &s.table[i]
}

// place returns the index in the table at which a block is, or would be inserted.
func (s *spans) place(number uintptr) int {
	last := len(s.table) - 1
	for i := int(number*0x9e3779b1>>7) & last; ; i = (i + 1) & last {
		if n := s.table[i].number; n == number || n == 0 {
			return i
		}
	}
}

func (s *spans) grow() {
	old, used := s.table, s.used
	s.table, s.used = make([]block, max(64, 2*len(old))), make([]int, 0, max(32, len(old)))
	for _, i := range used {
		at := s.place(old[i].number)
		s.table[at] = old[i]
		s.used = append(s.used, at)
	}
}

// reset forgets all ranges. It keeps the table for reuse unless that is large and has not been
// needed for a while.
func (s *spans) reset() {
	if len(s.table) > 4096 && !s.demand.Justifies(len(s.table), len(s.used)) {
		*s = spans{few: s.few}
	}
	for _, i := range s.used {
		s.table[i] = block{}
	}
	s.few = s.few[:0]
	s.used = s.used[:0]
	s.last = 0
}
