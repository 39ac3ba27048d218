package patch

import (
	"bytes"

	"github.com/liap-tui/savepoint/internal/codec"
)

const (
	nearby = 4   // align tries all alignments within this many elements
	enough = 512 // an alignment that this many equal bytes follow is as good as any
	probe  = 32  // bytes that a search looks for

	// maxFailedSearches limits the searches in one Diff, each of which may read a whole document.
	maxFailedSearches = 16
)

// An alignment is a pair of positions from which two arrays are equal again.
type alignment struct {
	p, q  int // elements before it in the old and the new array
	score int // equal bytes that follow, minus the new bytes before it
	found bool
}

// align is called at the first elements in which two arrays differ; na and nb elements are left.
// It returns after how many elements the arrays agree again, or end. It is a heuristic: a poor
// result makes the patch larger, never wrong.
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
	if try(1, 1, codec.Skip(d.a, i, 1), codec.Skip(d.b, j, 1)); best.score >= enough/2 {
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

// starts returns the indexes of the first elements of n, and the index after them.
func starts(b []byte, i, n int) (at [nearby + 1]int) {
	at[0] = i
	for k := range min(n, nearby) {
		at[k+1] = codec.Skip(b, at[k], 1)
	}
	return at
}

// search finds the first of n elements, other than the one at b[i], at which b continues like
// other.
func search(b []byte, i, n int, other []byte) (element, at int, ok bool) {
	want := other[:min(len(other), max(probe, codec.Skip(other, 0, 1)))]
	for element = 1; element < n; element++ {
		if i = codec.Skip(b, i, 1); bytes.HasPrefix(b[i:], want) {
			return element, i, true
		}
	}
	return 0, 0, false
}
