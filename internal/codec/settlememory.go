package codec

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// A region is memory that a pointer, slice or map leads to. Of a map it is the whole map.
type region struct {
	start, end uintptr // of a slice with its capacity
	live       uintptr // the size of a slice's elements together
	item       uintptr // the size of what a pointer leads to, or of an element
	kind       reflect.Kind
}

// A collection holds the regions of a value in which some share memory, and what follows from them.
type collection struct {
	met     []region
	enough  int        // the number of regions at which they are compared next
	crowded []region   // where slices share memory: they get their own
	fatal   *[2]region // two regions that share memory, and of which neither can be given its own
}

// compareFirst is the number of regions after which they are compared before the walk goes on: in a value that contains itself
// it would not end.
const compareFirst = 1024

// add notes a region. An error ends the walk, because enough is known.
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
	from, end := 0, uintptr(0) // of the regions that are connected with the one before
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

// conflict reports whether two regions that overlap cannot be separated: a pointer or a map is reached twice, or a pointer
// leads to an element of a slice. A slice of an array that a pointer leads to gets its own memory, as other slices do.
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

// isCrowded reports whether a slice shares memory.
func (c *collection) isCrowded(r region) bool {
	i, _ := slices.BinarySearchFunc(c.crowded, r.start, func(x region, at uintptr) int {
		if x.end <= at {
			return -1
		}
		return 1
	})
	return i < len(c.crowded) && c.crowded[i].start < r.end
}

// meet notes the memory that a pointer, slice or map leads to. own says that a slice is to get its own.
func (w *settling) meet(r region) (own bool, err error) {
	if w.collection == nil {
		if !w.spans.add(r.start, r.end) {
			return false, errUnsettled
		}
		return false, nil
	}
	return w.meetAgain(r)
}

// meetAgain is meet in a walk after the first.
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

// A repair is the walk that copies shared slices, and returns an error where something is wrong. It knows where it is, so that the
// error can say it.
type repair struct {
	*collection
	path  []step
	count int    // of regions
	first region // one of the two regions that share memory, once it is met
	at    string // its path
}

// look returns an error if r and a region that was met before share memory and cannot be separated.
func (w *repair) look(r region) error {
	if w.count++; w.count > maxElements {
		return w.fail("has more than %d elements, or contains itself: %s, or %s", maxElements, shrink, flatten)
	}
	if w.fatal == nil || r != w.fatal[0] && r != w.fatal[1] {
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
		return fmt.Errorf("%s is the same map as %s: copy it with maps.Clone, or %s", inner, outer, unshare)
	case r == w.first:
		return fmt.Errorf("%s is the same pointer as %s: %s", inner, outer, unshare)
	case r.end-r.start > w.first.end-w.first.start || r.kind == reflect.Slice:
		inner, outer = outer, inner
	}
	return fmt.Errorf("%s points into %s: %s", inner, outer, unshare)
}

// A step of a path is the name of a field, the key of a map, or an index.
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

// fail returns an error about the current value. The first walk does not know where that is, but the repair will find it again.
func (w *settling) fail(format string, args ...any) error {
	if w.repair == nil {
		return errUnsettled
	}
	return w.repair.fail(format, args...)
}

// spans finds out whether pieces of memory overlap. Few of them are kept in order; more of them as a bit for each byte, so that
// the time for each stays the same.
type spans struct {
	few   []span
	table []block // found by number, the next free place if its own is taken; its length is a power of two
	used  []int   // places in table
	last  int     // the place found last
}

type span struct{ start, end uintptr }

// A block has a bit for each of 512 bytes of memory.
type block struct {
	number uintptr // the address divided by 512
	bits   [8]uint64
}

const (
	fewSpans   = 32
	blockShift = 9
)

// add notes a piece of memory that is not empty. It returns false if that overlaps with one before, where this is known already.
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

// separate reports whether none of the pieces overlap.
func (s *spans) separate() bool {
	if len(s.used) > 0 {
		return true // add said so
	}
	few := s.few
	for i := 1; i < len(few); i++ { // they are few, and mostly in order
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

// block returns the block of a number.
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

// place returns where a block is in the table, or where it belongs.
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

// reset forgets all pieces. It keeps the memory unless that is much.
func (s *spans) reset() {
	if len(s.table) > 4096 {
		*s = spans{few: s.few}
	}
	for _, i := range s.used {
		s.table[i] = block{}
	}
	s.few, s.used, s.last = s.few[:0], s.used[:0], 0
}
