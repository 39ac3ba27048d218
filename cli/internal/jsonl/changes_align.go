package jsonl

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// textMargin is how many unchanged bytes of a string are repeated on each side of a change. A search
// for a text of up to that length finds the line that has completed it.
var textMargin = threshold.New("jsonl.textMargin", 128, 1)

// A hunk replaces a range of elements or bytes. It starts at the index old before the change, and at
// now after it.
type hunk struct{ old, now, remove, insert int }

// hunksBetween returns the hunks between two encoded strings, byte strings or lists of scalars, in
// order. It returns none if b replaces a.
func hunksBetween(a, b []byte) (hunks []hunk) {
	edits, _ := decoded(patch.Diff(a, b)).(map[int64]any)
	growth := 0
	for _, at := range slices.Sorted(maps.Keys(edits)) {
		h := hunk{old: int(at), now: int(at) + growth, remove: 1, insert: 1}
		if splice, ok := edits[at].(map[string]any); ok {
			remove, _ := splice["$remove"].(int64)
			h.remove = int(remove)
			h.insert = lengthOf(splice["$insert"])
		}
		growth += h.insert - h.remove
		hunks = append(hunks, h)
	}
	return hunks
}

func lengthOf(v any) int {
	switch v := v.(type) {
	case []any:
		return len(v)
	case []byte:
		return len(v)
	case string:
		return len(v)
	}
	return 0
}

// listHunks returns the hunks between two lists, in order.
func listHunks(a, b [][]byte) []hunk {
	start := 0
	for start < min(len(a), len(b)) && bytes.Equal(a[start], b[start]) {
		start++
	}
	// Each distinct element becomes a number. All have the same width, because patch.Diff weighs bytes.
	numbers := map[string]int64{}
	numbered := func(list [][]byte) []byte {
		encoded := codec.AppendArray(nil, len(list))
		for _, e := range list {
			n, known := numbers[string(e)]
			if !known {
				n = math.MaxInt64 - int64(len(numbers))
				numbers[string(e)] = n
			}
			encoded = codec.AppendInt(encoded, n)
		}
		return encoded
	}
	hunks := hunksBetween(numbered(a[start:]), numbered(b[start:]))
	if hunks == nil {
		hunks = []hunk{{remove: len(a) - start, insert: len(b) - start}}
	}
	for n := range hunks {
		hunks[n].old += start
		hunks[n].now += start
	}
	return hunks
}

// withMargins widens the hunks of a string by textMargin and to whole characters, and merges those
// that then meet. now is the string after the change.
func withMargins(hunks []hunk, now []byte) (wide []hunk) {
	for _, h := range hunks {
		from := max(h.now-textMargin, 0)
		for from > 0 && !utf8.RuneStart(now[from]) {
			from--
		}
		to := min(h.now+h.insert+textMargin, len(now))
		for to < len(now) && !utf8.RuneStart(now[to]) {
			to++
		}
		old := h.old - (h.now - from)
		growth := h.insert - h.remove
		if n := len(wide) - 1; n >= 0 && from <= wide[n].now+wide[n].insert {
			old = wide[n].old
			from = wide[n].now
			growth += wide[n].insert - wide[n].remove
			wide = wide[:n]
		}
		wide = append(wide, hunk{old: old, now: from, remove: to - from - growth, insert: to - from})
	}
	return wide
}
