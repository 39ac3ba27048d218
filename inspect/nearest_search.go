package inspect

import (
	"cmp"
	"slices"
)

// nearSnapshots is how many snapshots sample tries on each side.
const nearSnapshots = 3

// A nearestSearch looks for the seq nearest to target for which try succeeds. At equal distances,
// it prefers the earlier. Only scan can establish the result. That may take long, so sample first
// looks for a seq that can be offered in the meantime.
type nearestSearch struct {
	first, target, last uint64 // in ascending order
	try                 func(seq uint64) bool
	late                func() bool // reports whether the search has to pause

	sampled map[uint64]bool // the results of try
	best    uint64          // the nearest seq that has worked, or 0
}

// sample tries a few seqs, starting with those that are cheapest and most likely to work.
func (s *nearestSearch) sample(snapshots []uint64) {
	s.sampled = map[uint64]bool{}
	i, _ := slices.BinarySearch(snapshots, s.target)
	s.among(snapshots[max(0, i-nearSnapshots):min(len(snapshots), i+nearSnapshots)])
	s.among([]uint64{s.first, s.target, s.last})
	s.towards(s.first)
	s.towards(s.last)
}

// scan tries every seq, from a distance outward, until one works. It returns 0 if s.best is final,
// and otherwise the distance at which to resume. It always advances, however late it is.
func (s *nearestSearch) scan(from uint64) (resume uint64) {
	before, after := s.distance(s.first), s.distance(s.last)
	for d := from; d <= max(before, after); d++ {
		switch {
		case d > from && s.late():
			return d
		case d <= before && s.works(s.target-d):
			return 0
		case d > 0 && d <= after && s.works(s.target+d):
			return 0
		}
	}
	return 0
}

// among tries the nearest of the given seqs first, until one works.
func (s *nearestSearch) among(seqs []uint64) {
	byDistance := func(a, b uint64) int { return cmp.Compare(s.rank(a), s.rank(b)) }
	for _, seq := range slices.SortedFunc(slices.Values(seqs), byDistance) {
		if !s.improves(seq) || s.guess(seq) {
			return
		}
	}
}

// towards samples between the target and one end. It doubles its distance until a seq works, and
// then bisects.
func (s *nearestSearch) towards(end uint64) {
	at := func(distance uint64) uint64 {
		if end < s.target {
			return s.target - distance
		}
		return s.target + distance
	}
	limit := s.distance(end)
	if s.best != 0 {
		limit = min(limit, s.distance(s.best))
	}
	bad, good := uint64(0), min(1, limit)
	for !s.guess(at(good)) {
		if good == limit {
			return
		}
		bad, good = good, min(2*good, limit)
	}
	for good-bad > 1 {
		if middle := bad + (good-bad)/2; s.guess(at(middle)) {
			good = middle
		} else {
			bad = middle
		}
	}
}

// guess is like works, but remembers the result, and fails without trying if it is late.
func (s *nearestSearch) guess(seq uint64) bool {
	if s.late() {
		return false
	}
	ok := s.works(seq)
	s.sampled[seq] = ok
	return ok
}

// works tries a seq unless it was sampled, and updates s.best.
func (s *nearestSearch) works(seq uint64) bool {
	ok, known := s.sampled[seq]
	if !known {
		ok = s.try(seq)
	}
	if ok && s.improves(seq) {
		s.best = seq
	}
	return ok
}

func (s *nearestSearch) improves(seq uint64) bool { return s.best == 0 || s.rank(seq) < s.rank(s.best) }

// rank orders seqs by their distance, and then puts the earlier one first.
func (s *nearestSearch) rank(seq uint64) uint64 {
	if seq > s.target {
		return 2*s.distance(seq) + 1
	}
	return 2 * s.distance(seq)
}

func (s *nearestSearch) distance(seq uint64) uint64 { return max(seq, s.target) - min(seq, s.target) }
