package heads

import (
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// list holds machines ordered by ID. It is divided into pieces, so that an insertion moves few
// elements. No piece is empty.
type list struct {
	label  string // the label that its machines share; empty for the other lists
	all    bool   // this is the list of all machines
	pieces []piece
}

// piece holds consecutive machines of a list. It also summarizes their times and phases, so that a
// search can skip a piece in which nothing matches.
type piece struct {
	ids    []string
	stamps []stamp
	sets   [][]*list // the lists that each machine is in; nil except in the list of all machines

	low, high uint32 // the range of times
	classes   uint64 // bit set of the phases: 1 << (phase & 63)
}

var longestPiece = threshold.New("heads.longestPiece", 512, 2)

// summarize recomputes p.low, p.high and p.classes from the stamps.
func (p *piece) summarize() {
	p.low = p.stamps[0].time
	p.high = p.stamps[0].time
	p.classes = 0
	for _, s := range p.stamps {
		p.include(s)
	}
}

func (p *piece) include(s stamp) {
	p.low, p.high = min(p.low, s.time), max(p.high, s.time)
	p.classes |= 1 << (s.phase & 63)
}

// set changes the stamp of the piece's machine i, and updates the summary.
func (p *piece) set(i int, s stamp) {
	old := p.stamps[i]
	p.stamps[i] = s
	isLow := func(s stamp) bool { return s.time == p.low }
	if (isLow(old) && !slices.ContainsFunc(p.stamps, isLow)) || old.phase != s.phase {
		p.summarize()
	} else {
		p.include(s)
	}
}

// find returns where id is or would be inserted: the index of a piece, and the index within that
// piece.
func (l *list) find(id string) (piece, i int, found bool) {
	if n := len(l.pieces); n == 0 || l.last() < id {
		return n, 0, false
	}
	from, to := 0, len(l.pieces)-1 // the last ID is not less than id
	for from < to {
		if half := (from + to) / 2; l.pieces[half].ids[len(l.pieces[half].ids)-1] < id {
			from = half + 1
		} else {
			to = half
		}
	}
	i, found = slices.BinarySearch(l.pieces[from].ids, id)
	return from, i, found
}

func (l *list) last() string {
	p := &l.pieces[len(l.pieces)-1]
	return p.ids[len(p.ids)-1]
}

// put adds a machine or updates its stamp. It returns the index of the machine's piece, and the
// index within that piece.
func (l *list) put(id string, s stamp) (at, i int) {
	at, i, found := l.find(id)
	if found {
		l.pieces[at].set(i, s)
		return at, i
	}
	if at == len(l.pieces) { // id sorts last
		if at == 0 || len(l.pieces[at-1].ids) >= longestPiece {
			l.pieces = append(l.pieces, piece{low: s.time, high: s.time})
			if at > 0 { // expect it to fill up like the others
				p := &l.pieces[at]
				p.ids, p.stamps = make([]string, 0, longestPiece), make([]stamp, 0, longestPiece)
			}
		} else {
			at--
			i = len(l.pieces[at].ids)
		}
	}
	p := &l.pieces[at]
	p.ids, p.stamps = slices.Insert(p.ids, i, id), slices.Insert(p.stamps, i, s)
	if l.all {
		p.sets = slices.Insert(p.sets, i, nil)
	}
	p.include(s)
	if len(p.ids) <= longestPiece {
		return at, i
	}
	half := len(p.ids) / 2
	rest := p.cut(half)
	l.pieces = slices.Insert(l.pieces, at+1, rest)
	if i >= half {
		at, i = at+1, i-half
	}
	return at, i
}

// cut splits p in two. It removes the machines from index at onward, and returns them as a new
// piece.
func (p *piece) cut(at int) piece {
	rest := piece{ids: slices.Clone(p.ids[at:]), stamps: slices.Clone(p.stamps[at:])}
	p.ids, p.stamps = slices.Delete(p.ids, at, len(p.ids)), p.stamps[:at]
	if p.sets != nil {
		rest.sets = slices.Clone(p.sets[at:])
		p.sets = slices.Delete(p.sets, at, len(p.sets))
	}
	p.summarize()
	rest.summarize()
	return rest
}

func (l *list) remove(id string) {
	at, i, found := l.find(id)
	if !found {
		return
	}
	p := &l.pieces[at]
	if len(p.ids) == 1 {
		l.pieces = slices.Delete(l.pieces, at, at+1)
		return
	}
	p.ids, p.stamps = slices.Delete(p.ids, i, i+1), slices.Delete(p.stamps, i, i+1)
	if p.sets != nil {
		p.sets = slices.Delete(p.sets, i, i+1)
	}
	p.summarize()
}

// setOf returns the other lists that a machine is in, and whether it is in l, which must be the
// list of all machines.
func (l *list) setOf(id string) ([]*list, bool) {
	if at, i, found := l.find(id); found {
		return l.pieces[at].sets[i], true
	}
	return nil, false
}

// place is where a search resumes: at id, or just after it. The search ends at the first ID that
// does not start with prefix.
type place struct {
	id     string
	after  bool
	prefix string
}

// batchPieces is the number of pieces that a search reads before it releases the lock.
var batchPieces = threshold.New("heads.batchPieces", 128, 1)

// search appends the IDs that match f to ids, until ids has n elements. It reads at most
// batchPieces pieces. If it stops for that reason, more is true and next is where to resume.
func (l *list) search(f *filter, ids []string, from place, n int) (_ []string, next place, more bool) {
	at, i, found := l.find(from.id)
	if found && from.after {
		i++
	}
	for end := min(at+batchPieces, len(l.pieces)); at < end; at, i = at+1, 0 {
		p := &l.pieces[at]
		if i == 0 && !strings.HasPrefix(p.ids[0], from.prefix) {
			return ids, from, false
		}
		if !f.mayMatch(p) {
			continue
		}
		for k, s := range p.stamps[i:] {
			if !f.matches(s) {
				continue
			}
			id := p.ids[i+k]
			if !strings.HasPrefix(id, from.prefix) {
				return ids, from, false
			}
			ids = append(ids, id)
			if len(ids) == n {
				return ids, from, false
			}
		}
	}
	if at == len(l.pieces) {
		return ids, from, false
	}
	return ids, place{l.pieces[at].ids[0], false, from.prefix}, true
}
