package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// The engine assigns the position of a machine's latest record: a write that adds n records takes
// the next n positions. To preserve positions, the target first receives writes without records,
// which consume the same positions as in the source.
//
// Each machine has one fixed position: the position of its latest record. Before it, the machine
// must consume one position for each of its other records. It does not matter which ones, because
// the records are later restored with their original positions. So the free positions are handed
// out in the order of the machines' fixed positions, earliest first. There are always enough,
// because the source had enough.
//
// An advance describes how far a machine must be moved forward.
type advance struct {
	machine  string
	from, to uint64 // seqs
	place    uint64 // the position of record to
}

// A piece is one write without records.
type piece struct {
	machine  string // "" if the positions belong to no machine
	from, to uint64 // seqs
	place    uint64 // the position of record to
}

// errPlaces means that the target has already used positions that the source's records need.
var errPlaces = errors.New("the target has already used positions that the source's records need: copy to an empty target")

// pieces returns, in order, the writes that consume the positions after last, up to and including
// end.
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
