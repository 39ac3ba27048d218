package inspect

import (
	"cmp"
	"slices"
)

const (
	maxAttempts   = 80 // in one search; each may cost a replay
	nearSnapshots = 3  // how many snapshots are tried on each side
)

// A nearestSearch looks for the seq nearest to target for which try succeeds. At equal distances,
// it prefers the earlier. It samples a long game, so it can miss a short run of such seqs, but it
// never returns one that it has not tried.
type nearestSearch struct {
	target      uint64
	first, last uint64 // the records in the log
	try         func(seq uint64) bool

	tried map[uint64]bool
	best  uint64 // 0 until one is found
}

// inLog searches a machine's records. It starts with the states that are cheapest and most likely
// to work, so that there is a result even if time runs out.
func (s *nearestSearch) inLog(snapshots []uint64) {
	s.target = min(max(s.target, s.first), s.last)
	i, _ := slices.BinarySearch(snapshots, s.target)
	near := snapshots[max(0, i-nearSnapshots):min(len(snapshots), i+nearSnapshots)]
	s.among(near)
	s.among([]uint64{s.first, s.target, s.last})
	for _, end := range []uint64{s.first, s.last} {
		s.towards(end)
	}
}

// among tries the nearest of the given seqs first, until one works.
func (s *nearestSearch) among(seqs []uint64) {
	byDistance := func(a, b uint64) int { return cmp.Compare(s.rank(a), s.rank(b)) }
	for _, seq := range slices.SortedFunc(slices.Values(seqs), byDistance) {
		if !s.improves(seq) || s.works(seq) {
			return
		}
	}
}

// towards searches between the target and one end of the log. It doubles its distance until a seq
// works, and then bisects.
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
	for !s.works(at(good)) {
		if good == limit {
			return
		}
		bad, good = good, min(2*good, limit)
	}
	for good-bad > 1 {
		if middle := bad + (good-bad)/2; s.works(at(middle)) {
			good = middle
		} else {
			bad = middle
		}
	}
}

// works tries a seq at most once, and updates s.best.
func (s *nearestSearch) works(seq uint64) bool {
	ok, known := s.tried[seq]
	if known || len(s.tried) == maxAttempts {
		return ok
	}
	if s.tried == nil {
		s.tried = map[uint64]bool{}
	}
	ok = s.try(seq)
	s.tried[seq] = ok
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
