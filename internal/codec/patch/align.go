package patch

import (
	"bytes"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/threshold"
)

const (
	nearby = 4   // align tries all alignments within this many elements
	enough = 512 // align compares at most this many bytes after an alignment, which is enough to trust it
	probe  = 32  // the minimum number of bytes that search tries to match
)

// maxFailedSearches limits how often one Diff may search long arrays for an alignment without
// finding a good one. Each such search may read an entire document.
var maxFailedSearches = threshold.New("patch.maxFailedSearches", 16, 1)

// An alignment is a point after a difference from which the old and the new array are equal again.
type alignment struct {
	p, q  int // elements before it in the old and the new array
	score int // equal bytes that follow, minus the new bytes before it
	found bool
}

// align finds where two arrays become equal again after a difference. The differing elements start
// at d.a[i] in the old array and d.b[j] in the new one, and na and nb elements remain. After p old
// and q new elements, the arrays either agree again or both end. align is a heuristic: a poor
// result makes the patch larger, but never wrong.
func (d *differ) align(i, j, na, nb int) (p, q int, ok bool) {
	if na == 1 && nb == 1 {
		return 1, 1, true
	}
	var best alignment
	try := func(p, q, atA, atB int) {
		equal := commonPrefix(d.a[atA:min(atA+enough, len(d.a))], d.b[atB:])
		switch {
		case p == na && q == nb:
		case p >= na || q >= nb:
			return
		case equal == 0 || !bytes.HasPrefix(d.b[atB:], d.a[atA:codec.Skip(d.a, atA, 1)]):
			return
		}
		if p < na && na-p == nb-q { // No further insertion or removal is needed.
			equal += spliceOverhead
		}
		if p != q {
			equal -= spliceOverhead
		}
		if score := equal - (atB - j); !best.found || score > best.score {
			best = alignment{p, q, score, true}
		}
	}
	try(1, 1, codec.Skip(d.a, i, 1), codec.Skip(d.b, j, 1))
	if best.score >= enough/2 {
		return 1, 1, true
	}
	startsA, startsB := starts(d.a, i, na), starts(d.b, j, nb)
	for p := range min(na, nearby) + 1 {
		for q := range min(nb, nearby) + 1 {
			if p+q > 0 {
				try(p, q, startsA[p], startsB[q])
			}
		}
	}
	if best.score >= enough/2 || max(na, nb) <= nearby || d.searches == 0 {
		return best.p, best.q, best.found
	}
	// Many elements may have been removed or inserted here, next to one that has changed.
	for k := range 2 {
		if na > nb && k <= nb {
			try(na-nb+k, k, codec.Skip(d.a, i, na-nb+k), startsB[k])
		} else if nb > na && k <= na {
			try(k, nb-na+k, startsA[k], codec.Skip(d.b, j, nb-na+k))
		}
	}
	if best.score < enough/2 && min(na, nb) > 4*nearby {
		if p, at, ok := search(d.a, i, na, d.b[j:]); ok {
			try(p, 0, at, j)
		}
		if q, at, ok := search(d.b, j, nb, d.a[i:]); ok {
			try(0, q, i, at)
		}
	}
	if best.score < enough/2 && max(na, nb) > 16*nearby {
		d.searches--
	}
	return best.p, best.q, best.found
}

// starts returns the indexes in b of consecutive array elements, beginning with the element at
// b[i]. It covers min(n, nearby) elements, and adds the index after the last of them.
func starts(b []byte, i, n int) (at [nearby + 1]int) {
	at[0] = i
	for k := range min(n, nearby) {
		at[k+1] = codec.Skip(b, at[k], 1)
	}
	return at
}

// search looks for the value at the start of other among the n array elements that start at b[i].
// It skips the element at b[i] itself. If the value is shorter than probe bytes, the bytes after it
// must match too, up to that length. search returns the first match: element is its number,
// counting the element at b[i] as 0, and at is its offset in b.
func search(b []byte, i, n int, other []byte) (element, at int, ok bool) {
	want := other[:min(len(other), max(probe, codec.Skip(other, 0, 1)))]
	for element = 1; element < n; element++ {
		i = codec.Skip(b, i, 1)
		if bytes.HasPrefix(b[i:], want) {
			return element, i, true
		}
	}
	return 0, 0, false
}
