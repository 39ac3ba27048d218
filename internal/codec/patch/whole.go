package patch

import (
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// This file decides between the edits of a value and a replacement of the whole value.

// minWeighed is the size in bytes from which the space that a value takes matters more than how
// easy its patch is to read.
var minWeighed = threshold.New("patch.minWeighed", 1<<10, 1)

// replaces reports whether the patch should hold the new value itself instead of its edits.
func (d *differ) replaces(edits, value []byte) bool {
	size := len(value)
	if len(edits) > size+size/4+16 { // Between the two at a similar size, edits are easier to read.
		return true
	}
	if size < minWeighed || d.storedSize == nil {
		return false
	}
	// Edits of an array can be shorter and still take more space, because their indexes do not
	// compress. Edits of a map have the same keys as the map.
	worthWeighing := size + len(opSet) + 2
	if codec.ClassOf(value[0]) == codec.Array {
		worthWeighing = size - size/4
	}
	if len(edits) <= worthWeighing {
		return false
	}
	// Text that has not changed is not stored again, so that release 0.9.0 too removes a name from the
	// later states when it redacts the record that has set it.
	return d.storedSize(value) < d.storedSize(edits) && textSize(value) == textSize(edits)
}

// textSize returns the total length of the strings and binary values in a document, without its keys.
func textSize(doc []byte) int {
	size, _ := textSizeAt(doc, 0)
	return size
}

// textSizeAt is like textSize for the value at b[i], and also returns where that value ends.
func textSizeAt(b []byte, i int) (size, end int) {
	var values, keys int
	switch codec.ClassOf(b[i]) {
	case codec.String, codec.Binary:
		text, end, _ := codec.ReadBytes(b, i)
		return len(text), end
	case codec.Array:
		values, i, _ = codec.ReadArray(b, i)
	case codec.Map:
		values, i, _ = codec.ReadMap(b, i)
		keys = 1
	default:
		return 0, codec.Skip(b, i, 1)
	}
	for range values {
		var n int
		n, i = textSizeAt(b, codec.Skip(b, i, keys))
		size += n
	}
	return size, i
}
