package heads

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// Newest returns the IDs of at least the n latest machines that match q, sorted by ID. The index
// has only rounded times, so the caller must order them by their stored heads. Every matching
// machine that is omitted was updated before floor, which is math.MinInt64 if none is omitted.
func (x *Index) Newest(q *Query, n int) (ids []string, floor int64) {
	// As in Find, the machines about which less is known are read first.
	ids = x.search(func() *list { return &x.unsure }, &everything, place{q.Prefix, false, q.Prefix}, math.MaxInt)
	phases := append(x.unknownPhases(q), phaseOf(q.Phase))
	top := latest{want: n, kept: n, prefix: q.Prefix}
	for _, phase := range phases {
		f := x.filter(q, phase)
		if q.Label == "" {
			x.offer(&top, func() *list { return &x.all }, &f)
			continue
		}
		x.offer(&top, func() *list { return &x.unasked }, &f)
		x.offer(&top, func() *list { return x.labels[q.Label] }, &f)
	}
	top.trim()
	for _, m := range top.found {
		ids = append(ids, m.id)
	}
	slices.Sort(ids)
	floor = math.MinInt64
	if top.floor > 0 {
		floor = (int64(top.floor) - 1<<31 + x.begun) << unit
	}
	return slices.Compact(ids), floor
}

// offer passes the pieces of a list to top, and releases the lock between batches as search does.
// It goes backward, because IDs often grow with time, and top can then skip nearly all pieces.
func (x *Index) offer(top *latest, of func() *list, f *filter) {
	for before, first, more := "", true, true; more; first = false {
		x.mu.RLock()
		l := of()
		if l == nil {
			l = new(list)
		}
		at, end := len(l.pieces), 0
		if !first {
			at, end, _ = l.find(before)
		}
		if end > 0 {
			top.add(&l.pieces[at], end, f)
		}
		for stop := max(at-batchPieces, 0); at > stop; {
			at--
			top.add(&l.pieces[at], len(l.pieces[at].ids), f)
		}
		more = at > 0
		if more {
			before = l.pieces[at].ids[0]
		}
		x.mu.RUnlock()
	}
}

// latest selects the machines with the highest times. It keeps or drops equal times together.
type latest struct {
	want   int
	prefix string

	found []timed
	kept  int    // the length of found after the last trim, and at least want
	floor uint32 // earlier machines are dropped
}

type timed struct {
	id   string
	time uint32
}

// add considers each of the first n machines of p, if it matches f.
func (t *latest) add(p *piece, n int, f *filter) {
	if p.high < t.floor || !f.mayMatch(p) {
		return
	}
	for i, s := range slices.Backward(p.stamps[:n]) {
		if s.time < t.floor || !f.matches(s) || !strings.HasPrefix(p.ids[i], t.prefix) {
			continue
		}
		t.found = append(t.found, timed{p.ids[i], s.time})
		if len(t.found)/2 >= t.kept {
			t.trim()
		}
	}
}

// trim drops the machines that are earlier than the wanted number of others.
func (t *latest) trim() {
	if len(t.found) <= t.want {
		return
	}
	slices.SortFunc(t.found, func(a, b timed) int { return cmp.Compare(b.time, a.time) })
	t.floor = t.found[t.want-1].time
	t.found = slices.DeleteFunc(t.found, func(m timed) bool { return m.time < t.floor })
	t.kept = len(t.found)
}
