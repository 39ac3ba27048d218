package patch

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// Diff returns the patch that turns the document a into b, or nil if they are equal. Both must be
// valid documents, as checked by codec.Scan.
func Diff(a, b []byte) []byte {
	patch, _ := DiffOutlined(a, b, nil)
	return patch
}

// DiffOutlined is like Diff, but also returns an Outline of document a, which speeds up applying
// the returned patch to that document. The Outline is valid only for this patch.
//
// If storedSize is not nil, it returns the space that some bytes take once they are stored. The
// patch then replaces a large value where that takes less space than editing it.
func DiffOutlined(a, b []byte, storedSize func([]byte) int) ([]byte, Outline) {
	if bytes.Equal(a, b) {
		return nil, Outline{}
	}
	d := differ{a: a, b: b, searches: maxFailedSearches, storedSize: storedSize}
	d.value(0, 0)
	return d.out, Outline{&a[0], d.runs}
}

// A differ compares the old document a with the new document b in one pass, and builds the patch in
// out. Its comparing methods take the offset i of a value in a and the offset j of a value in b.
// They append an edit to out unless the two values are equal, and return the offsets at which the
// two values end.
type differ struct {
	a, b, out []byte
	runs      []run
	searches  int // how many more searches may fail; see align

	storedSize func([]byte) int // see DiffOutlined
}

// minSplice is the minimum length in bytes of a string or binary value that a patch may edit with
// $insert and $remove. A shorter value is replaced entirely.
var minSplice = threshold.New("patch.minSplice", 48, 2)

func (d *differ) value(i, j int) (endA, endB int) {
	start := len(d.out)
	endA, endB, edited := d.edit(i, j)
	if !edited {
		endA, endB = codec.Skip(d.a, i, 1), codec.Skip(d.b, j, 1)
		if bytes.Equal(d.a[i:endA], d.b[j:endB]) {
			return endA, endB
		}
	}
	if !edited || (len(d.out) > start && d.replaces(d.out[start:], d.b[j:endB])) {
		d.out = d.out[:start]
		d.set(d.b[j:endB])
	}
	return endA, endB
}

// set appends the edit that replaces a value with v.
func (d *differ) set(v []byte) {
	if codec.ClassOf(v[0]) == codec.Map {
		d.out = appendOperator(d.out, opSet)
	}
	d.out = append(d.out, v...)
}

// edit appends the edits that turn the value at a[i] into the value at b[j], comparing them entry
// by entry, element by element or byte by byte. If the values cannot be compared that way, for
// example because their types differ, it appends nothing and returns false.
func (d *differ) edit(i, j int) (endA, endB int, ok bool) {
	_, oldValue, wasWrapped := unwrap(d.a, i)
	id, newValue, isWrapped := unwrap(d.b, j)
	switch class := codec.ClassOf(d.a[i]); {
	case isWrapped && !wasWrapped:
		endA, endB = d.rewrap(opWrap, d.b[id:codec.Skip(d.b, id, 1)], i, newValue)
	case wasWrapped && !isWrapped:
		endA, endB = d.rewrap(opUnwrap, nil, oldValue, j)
	case class != codec.ClassOf(d.b[j]):
		return 0, 0, false
	case class == codec.Map:
		return d.entries(i, j)
	case class == codec.Array:
		endA, endB = d.elements(i, j)
	case class == codec.String || class == codec.Binary:
		return d.bytes(class, i, j)
	default:
		return 0, 0, false
	}
	return endA, endB, true
}

func (d *differ) rewrap(op string, id []byte, i, j int) (endA, endB int) {
	d.out = codec.AppendArray(appendOperator(d.out, op), min(len(id), 1))
	header := len(d.out) - 1
	d.out = append(d.out, id...)
	start := len(d.out)
	endA, endB = d.value(i, j)
	if len(d.out) > start {
		d.out[header]++
	}
	return endA, endB
}

// An editMap is an unfinished map of edits at the end of differ.out. start is the offset of the
// map's header, and count is the number of entries so far.
type editMap struct{ start, count int }

func (d *differ) begin() editMap {
	d.out = append(d.out, 0)
	return editMap{start: len(d.out) - 1}
}

// end finishes m by writing its header with the final number of entries. If m has no entries, end
// removes it from the patch.
func (d *differ) end(m editMap) {
	if m.count == 0 {
		d.out = d.out[:m.start]
		return
	}
	var buf [5]byte
	d.out = setHeader(d.out, m.start, m.start+1, codec.AppendMap(buf[:0], m.count))
}

// under compares the values at a[i] and b[j], and adds their edit to m as one entry. The caller has
// already appended the entry's key, at out[key:]. If the values are equal, under removes that key
// again.
func (d *differ) under(m *editMap, key, i, j int) (endA, endB int) {
	start := len(d.out)
	endA, endB = d.value(i, j)
	if len(d.out) == start {
		d.out = d.out[:key]
	} else {
		m.count++
	}
	return endA, endB
}

// skipEqual skips up to n consecutive items that are equal in both documents, starting at a[i] and
// b[j]. It returns the offsets after those items and how many it skipped. An item consists of width
// values: 1 for an array element, and 2 for a map entry.
func (d *differ) skipEqual(i, j, n, width int) (nextA, nextB, skipped int) {
	start, shift, equal := i, j-i, i // a[i:equal] is known to be in b too
	for ; skipped < n; skipped++ {
		next := codec.Skip(d.a, i, width)
		if next > equal { // Compare ahead, but not much further than the container can reach.
			to := min(next+min(n-skipped-1, 64)*(next-i), len(d.a))
			equal += commonPrefix(d.a[equal:to], d.b[equal+shift:])
			if next > equal {
				break
			}
		}
		i = next
	}
	if i-start >= minRun {
		d.runs = append(d.runs, run{start, skipped * width, i})
	}
	return i, i + shift, skipped
}

// smallMap is the number of entries up to which a map is probably an encoded struct. Such a map is
// compared entry by entry, without first calling skipEqual. Its values may be large, and with
// skipEqual a changed value would be parsed twice.
var smallMap = threshold.New("patch.smallMap", 64, 1)

func (d *differ) entries(i, j int) (endA, endB int, ok bool) {
	na, i, _ := codec.ReadMap(d.a, i)
	nb, j, _ := codec.ReadMap(d.b, j)
	large := na > smallMap
	m := d.begin()
	for na > 0 || nb > 0 {
		if large {
			var n int
			i, j, n = d.skipEqual(i, j, min(na, nb), 2)
			na, nb = na-n, nb-n
		}
		order := 0
		switch {
		case na == 0 && nb == 0:
			continue
		case na == 0:
			order = 1
		case nb == 0:
			order = -1
		default:
			if order, ok = compareKeys(d.a, i, d.b, j); !ok {
				d.out = d.out[:m.start]
				return 0, 0, false
			}
		}
		switch key := len(d.out); {
		case order < 0:
			d.out = append(d.out, d.a[i:codec.Skip(d.a, i, 1)]...)
			d.out = codec.AppendBool(appendOperator(d.out, opDelete), true)
			i = codec.Skip(d.a, i, 2)
			na--
			m.count++
		case order > 0:
			value, next := codec.Skip(d.b, j, 1), codec.Skip(d.b, j, 2)
			d.out = append(d.out, d.b[j:value]...)
			d.set(d.b[value:next])
			j = next
			nb--
			m.count++
		default:
			value := codec.Skip(d.b, j, 1)
			d.out = append(d.out, d.b[j:value]...)
			i, j = d.under(&m, key, codec.Skip(d.a, i, 1), value)
			na, nb = na-1, nb-1
		}
	}
	d.end(m)
	return i, j, true
}

func (d *differ) elements(i, j int) (endA, endB int) {
	total, i, _ := codec.ReadArray(d.a, i)
	nb, j, _ := codec.ReadArray(d.b, j)
	na := total
	m := d.begin()
	for stride := 1; ; {
		var n int
		i, j, n = d.skipEqual(i, j, min(na, nb), 1)
		na, nb = na-n, nb-n
		if na == 0 && nb == 0 {
			break
		}
		// The next p old elements become the next q new ones.
		p := na
		q := nb
		aligned := true
		if na > 0 && nb > 0 {
			p, q, aligned = d.align(i, j, na, nb)
		}
		if aligned {
			stride = 1
		} else { // Most elements have changed, so look for an alignment less and less often.
			p = min(stride, na, nb)
			q, stride = p, min(2*stride, 256)
		}
		for ; p > 0 && q > 0; p, q, na, nb = p-1, q-1, na-1, nb-1 {
			key := len(d.out)
			d.out = codec.AppendInt(d.out, int64(total-na))
			i, j = d.under(&m, key, i, j)
		}
		if p+q > 0 {
			next := codec.Skip(d.b, j, q)
			d.splice(&m, total-na, p, q, func(b []byte) []byte { return append(codec.AppendArray(b, q), d.b[j:next]...) })
			i = codec.Skip(d.a, i, p)
			j = next
			na -= p
			nb -= q
		}
	}
	d.end(m)
	return i, j
}

// splice adds an edit to m that removes and inserts elements at the given index. remove and insert
// are the numbers of elements. appendInserted must append the encoded value of $insert.
func (d *differ) splice(m *editMap, index, remove, insert int, appendInserted func([]byte) []byte) {
	m.count++
	d.out = codec.AppendMap(codec.AppendInt(d.out, int64(index)), min(remove, 1)+min(insert, 1))
	if insert > 0 {
		d.out = appendInserted(codec.AppendString(d.out, opInsert))
	}
	if remove > 0 {
		d.out = codec.AppendInt(codec.AppendString(d.out, opRemove), int64(remove))
	}
}

// spliceOverhead is the approximate size in bytes of a splice (an $insert and $remove edit),
// without the bytes that it inserts. Two changes that are fewer bytes apart than this are combined
// into one splice.
const spliceOverhead = 24

func (d *differ) bytes(class codec.Class, i, j int) (endA, endB int, ok bool) {
	a, endA, _ := codec.ReadBytes(d.a, i)
	b, endB, _ := codec.ReadBytes(d.b, j)
	if len(b) < minSplice {
		return 0, 0, false
	}
	m := d.begin()
	inPlace := len(a) == len(b)
	for done := 0; ; {
		from := done + commonPrefix(a[done:], b[done:])
		if inPlace && from == len(a) {
			break
		}
		toA, toB := len(a), len(b)
		if inPlace {
			toB = endOfChange(a, b, from)
			toA = toB
		} else {
			for toA > from && toB > from && a[toA-1] == b[toB-1] {
				toA, toB = toA-1, toB-1
			}
		}
		if class == codec.String { // Insert complete characters, so that the patch is readable.
			for from > done && from < len(b) && !utf8.RuneStart(b[from]) {
				from--
			}
			for toB < len(b) && !utf8.RuneStart(b[toB]) {
				toA, toB = toA+1, toB+1
			}
		}
		d.splice(&m, from, toA-from, toB-from, func(out []byte) []byte { return appendLike(out, class, b[from:toB]) })
		done = toA
		if !inPlace {
			break
		}
	}
	d.end(m)
	if len(d.out)-m.start > len(b)*3/4 { // The new value itself is easier to read.
		d.out = d.out[:m.start]
		return 0, 0, false
	}
	return endA, endB, true
}

// endOfChange returns the end of the range of changed bytes that starts at index from. The range
// continues across stretches of fewer than spliceOverhead equal bytes. a and b must have the same
// length.
func endOfChange(a, b []byte, from int) int {
	end := from + 1
	for i := end; i < len(a) && i < end+spliceOverhead; i++ {
		if a[i] != b[i] {
			end = i + 1
		}
	}
	return end
}

// commonPrefix returns the number of bytes at the start of a and b that are equal.
func commonPrefix(a, b []byte) int {
	const block = 512
	n, i := min(len(a), len(b)), 0
	for i+8 <= n {
		if x := binary.LittleEndian.Uint64(a[i:]) ^ binary.LittleEndian.Uint64(b[i:]); x != 0 {
			return i + bits.TrailingZeros64(x)/8
		}
		for i += 8; i%block == 0 && i+block <= n && bytes.Equal(a[i:i+block], b[i:i+block]); {
			i += block
		}
	}
	for i < n && a[i] == b[i] {
		i++
	}
	return i
}
