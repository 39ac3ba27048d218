package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// An advance describes how far a machine in the target must be moved forward to reach the seq and
// position that it has in the source.
//
// A write cannot choose its positions: the engine gives the next n positions to a write that raises
// a seq by n. To preserve positions, the target first receives writes without records, which only
// raise seqs and so use up positions.
//
// Each machine has one fixed position: the position of its latest record. Before that position, the
// machine must use up one position for each of its other records. It does not matter which
// positions these are, because the records are later restored with their original positions. So the
// free positions go first to the machine whose fixed position is earliest. There are always enough,
// because the source had enough.
type advance struct {
	machine  string
	from, to uint64 // seqs
	place    uint64 // the position of the record whose seq is to
}

// A piece is one write without records. It raises a machine's seq in the target, and so uses up
// positions; see advance.
type piece struct {
	machine  string // "" if the positions belong to no machine
	from, to uint64 // seqs
	place    uint64 // the position of the record whose seq is to
}

// errPlaces means that the target has already used positions that the source's records need.
var errPlaces = errors.New("the target has already used positions that the source's records need: copy to an empty target")

// pieces plans the writes that carry out the advances in all, and returns the writes in order.
// Together they use up the positions after last, up to and including end.
func pieces(all []advance, last, end uint64) (out []piece, err error) {
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b advance) int { return cmp.Compare(a.place, b.place) })
	due := 0 // the first machine that still needs free positions
	take := func(upTo uint64) {
		for last < upTo {
			for due < len(all) && all[due].to-all[due].from <= 1 {
				due++
			}
			n := upTo - last
			if due == len(all) {
				out = append(out, piece{to: n, place: upTo})
				last = upTo
				return
			}
			a := &all[due]
			n = min(n, a.to-a.from-1)
			last += n
			out = append(out, piece{a.machine, a.from, a.from + n, last})
			a.from += n
		}
	}
	for i := range all {
		a := &all[i]
		if a.place <= last {
			return nil, errPlaces
		}
		take(a.place - 1)
		if a.to-a.from != 1 {
			return nil, fmt.Errorf("%w: machine %q still needs positions for %d records, but the only free one is position %d", errPlaces, a.machine, a.to-a.from, a.place)
		}
		last = a.place
		out = append(out, piece{a.machine, a.from, a.to, last})
		a.from = a.to
	}
	take(end)
	return out, nil
}
