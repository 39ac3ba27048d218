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
	return d.storedSize(value) < d.storedSize(edits)
}
