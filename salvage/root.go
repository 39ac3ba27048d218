package salvage

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
)

// foundRoot describes a page of bbolt's root bucket, which lists the other buckets and contains the
// small ones inline. It holds what one transaction wrote to that page.
type foundRoot struct {
	transaction uint64            // 0 = not known
	buckets     map[string]uint64 // their root pages; inline buckets are omitted
	counters    layout.Counters
	lsn         uint64       // the checkpointed LSN
	ahead       layout.Ahead // the parts of later groups that are in the buckets
	intact      bool         // no page of the list of buckets is lost
}

// lost reports whether nothing is known about the buckets. An empty map alone does not show that,
// because all buckets of a small file are inline.
func (r *foundRoot) lost() bool { return len(r.buckets) == 0 && !r.intact }

// maxRoots limits the number of root pages that a salvage tracks. A file can contain many, because
// an outdated root page stays in the file until it is reused.
const maxRoots = 4096

// rootAt returns the foundRoot for a page, creating it if necessary. If maxRoots are already
// tracked, it first evicts the one from the oldest transaction.
func (s *salvage) rootAt(page uint64) *foundRoot {
	r := s.roots[page]
	if r != nil {
		return r
	}
	if len(s.roots) >= maxRoots {
		oldest := page
		for p, r := range s.roots {
			if have := s.roots[oldest]; have == nil || r.transaction < have.transaction {
				oldest = p
			}
		}
		delete(s.roots, oldest)
	}
	r = &foundRoot{buckets: map[string]uint64{}}
	s.roots[page] = r
	return r
}

// findRoot finds the root page of the latest transaction, and marks the pages that are reachable
// from it as live. Normally the latest meta page points to that root. If a meta page is corrupt, it
// may have been the later of the two, so findRoot also compares the transaction IDs stored in the
// root pages that the scan found.
func (s *salvage) findRoot() error {
	s.root = &foundRoot{}
	latest := s.metas.Newest()
	page := uint64(0)
	metaLost := latest == nil || s.metas.Damaged()
	if latest != nil {
		page = latest.Root
	}
	if metaLost {
		best := uint64(0)
		for at, r := range s.roots {
			mayBeLatest := latest == nil || r.transaction == latest.Tx+1
			if mayBeLatest && r.transaction > best {
				best = r.transaction
				page = at
			}
		}
	}
	s.rootMayBeStale = metaLost
	if page != 0 {
		s.markLive(page)
	}
	if s.root.lost() { // the root's page is corrupt, but an older root reaches most of the pages
		s.rootMayBeStale = true
		best := uint64(0)
		for at, r := range s.roots {
			if r.transaction > best && len(r.buckets) > 0 {
				best = r.transaction
				page = at
			}
		}
		if best > 0 {
			s.markLive(page)
		}
	}
	s.report.Tree = !s.rootMayBeStale
	if s.root.transaction > 0 && !s.rootMayBeStale {
		s.counters = s.root.counters
		s.checkpointed = s.root.lsn
	} else {
		s.lostNumbers = append(s.lostNumbers, numberRange{s.root.counters.Number + 1, math.MaxUint64})
		s.lostHeads = append(s.lostHeads, [2][]byte{})
	}
	if s.root.lost() {
		s.lostEvents = append(s.lostEvents, eventsOf(nil, nil))
	}
	s.counters.Machines = 0
	return s.findObsoleteNumbers()
}

// markLive marks as live the pages that are reachable from the given root page, and sets s.root.
// For each lost page, it records the range of keys that the page held.
func (s *salvage) markLive(page uint64) {
	found := &foundRoot{buckets: map[string]uint64{}}
	missing := false
	s.survey.Reach(page, func(_, _ []byte) { missing = true })
	for at, r := range s.roots {
		if !s.survey.Live(at) {
			continue
		}
		found.transaction = max(found.transaction, r.transaction)
		found.lsn = max(found.lsn, r.lsn)
		if r.ahead.LSN > 0 {
			found.ahead = r.ahead
		}
		if r.counters != (layout.Counters{}) {
			found.counters = r.counters
		}
		for name, root := range r.buckets {
			found.buckets[name] = root
		}
	}
	for name, root := range found.buckets {
		if name == string(buckets.Journal) {
			continue
		}
		s.survey.Reach(root, func(lo, hi []byte) {
			switch name {
			case string(buckets.Numbers):
				s.lostNumbers = append(s.lostNumbers, rangeOf(lo, hi))
			case string(buckets.Machines):
				s.lostHeads = append(s.lostHeads, [2][]byte{lo, hi})
			case string(buckets.Events):
				s.lostEvents = append(s.lostEvents, eventsOf(lo, hi))
			}
		})
	}
	if missing {
		s.lostNumbers = append(s.lostNumbers, numberRange{0, math.MaxUint64})
		s.lostHeads = append(s.lostHeads, [2][]byte{})
		s.lostEvents = append(s.lostEvents, eventsOf(nil, nil))
	}
	found.intact = !missing && found.transaction > 0
	s.root = found
}

// numberRange is a range of machine numbers.
type numberRange struct{ from, to uint64 }

// rangeOf returns the machine numbers whose keys in the numbers bucket are in [lo, hi). A nil bound
// means no limit.
func rangeOf(lo, hi []byte) numberRange {
	r := numberRange{0, math.MaxUint64}
	if len(lo) == 8 {
		r.from = binary.BigEndian.Uint64(lo)
	}
	if len(hi) == 8 {
		r.to = binary.BigEndian.Uint64(hi) - 1
	}
	return r
}

// isLive reports whether a value is current: it is in a page of the latest transaction, or in a
// journal record that is not in the buckets yet.
func (s *salvage) isLive(f *foundValue) bool {
	if f.lsn > 0 {
		if f.lsn <= s.checkpointed {
			return false
		}
		if s.root == nil || f.part != foundBlock {
			return true
		}
		storedAhead := f.lsn <= s.root.ahead.LSN && f.number <= s.root.ahead.Number
		return !storedAhead
	}
	return s.survey.Live(f.page)
}

// mayExist reports whether a machine without any live value may nevertheless exist, rather than
// having been purged. That is so if the pages that would hold its head and its entry in the numbers
// bucket are both lost.
func (s *salvage) mayExist(number uint64, key []byte) bool {
	if number <= s.purged {
		return false
	}
	hasNumber := func(r numberRange) bool { return number >= r.from && number <= r.to }
	hasKey := func(r [2][]byte) bool {
		lo, hi := r[0], r[1]
		belowEnd := hi == nil || bytes.Compare(key, hi) < 0
		return belowEnd && bytes.Compare(key, lo) >= 0
	}
	return slices.ContainsFunc(s.lostNumbers, hasNumber) && slices.ContainsFunc(s.lostHeads, hasKey)
}

// findObsoleteNumbers fills s.obsolete with obsolete machine numbers. A machine that was purged and
// then recreated has several numbers for one key. Its current number is the one with a live value,
// or else the highest, and the others are obsolete.
func (s *salvage) findObsoleteNumbers() error {
	s.obsolete = map[uint64]bool{}
	var key []byte
	var best uint64
	var bestLive bool
	return s.keys.Each(func(rec []byte) error {
		k, rest := cutSorted(rec)
		number := binary.BigEndian.Uint64(rest)
		live := s.isLive(&foundValue{lsn: binary.BigEndian.Uint64(rest[8:]), page: binary.BigEndian.Uint64(rest[16:])})
		switch {
		case key == nil || string(k) != string(key):
			key = k
			best = number
			bestLive = live
		case number == best:
			bestLive = bestLive || live
		case live || !bestLive || s.rootMayBeStale: // numbers ascend
			s.obsolete[best] = true
			best = number
			bestLive = live
		default:
			s.obsolete[number] = true
		}
		return nil
	})
}
