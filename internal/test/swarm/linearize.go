package swarm

import (
	"fmt"
	"hash/maphash"
	"maps"
	"math/bits"
	"slices"
)

// linearize searches for an order in which the effects of concurrent calls on some games explain
// their results, and lead to what was seen at the end. A timer that is due may fire between any two
// effects. If there is such an order, w.Model is the state after it.
//
// Otherwise linearize returns a call that could not be added to the longest order that it found, or
// nil if the calls can be ordered and only the final state is wrong.
func (w *world) linearize(calls []*call, games []name, seen map[name]sighting) (*call, bool) {
	s := &orderSearch{w: w, games: games, seen: seen, visited: map[searchState]bool{}, deepest: -1}
	for _, c := range calls {
		for _, apply := range c.effects {
			s.effects = append(s.effects, effect{c, apply})
		}
	}
	if len(s.effects) >= 64 {
		panic(fmt.Sprintf("%d effects do not fit into the bit set", len(s.effects)))
	}
	ok := s.extend(0)
	return s.stuck, ok
}

type effect struct {
	call  *call
	apply func() bool
}

// An orderSearch is a depth-first search that remembers the states that lead nowhere.
type orderSearch struct {
	w       *world
	games   []name
	seen    map[name]sighting
	effects []effect
	visited map[searchState]bool

	deepest int // the length of the longest order so far
	stuck   *call
}

type searchState struct {
	done  uint64 // a bit for each effect that is in the order
	games uint64 // a hash of the games after it
}

// extend reports whether the order so far can be completed. If not, it leaves w.Model as it was.
func (s *orderSearch) extend(done uint64) bool {
	w := s.w
	state := searchState{done, s.hash()}
	if s.visited[state] {
		return false
	}
	s.visited[state] = true

	// An effect can be next only if its call started before every pending call ended.
	var first *call
	for i, e := range s.effects {
		if done&(1<<i) == 0 && (first == nil || e.call.end < first.end) {
			first = e.call
		}
	}
	if depth := bits.OnesCount64(done); depth > s.deepest {
		s.deepest, s.stuck = depth, first
	}
	differs := func(n name) bool { return !s.seen[n].shows(w.Model[n]) }
	if first == nil && !slices.ContainsFunc(s.games, differs) {
		return true
	}
	before := w.Model
	for i, e := range s.effects {
		if done&(1<<i) == 0 && e.call.start < first.end {
			w.Model = maps.Clone(before)
			if e.apply() && s.extend(done|1<<i) {
				return true
			}
		}
	}
	for _, n := range s.games {
		if m := w.afterTimer(n, before[n]); m != nil {
			w.Model = maps.Clone(before)
			w.Model[n] = m
			if s.extend(done) {
				return true
			}
		}
	}
	w.Model = before
	return false
}

var hashSeed = maphash.MakeSeed()

// hash covers everything in the games that the order of the effects can change.
func (s *orderSearch) hash() uint64 {
	var h maphash.Hash
	h.SetSeed(hashSeed)
	for _, n := range s.games {
		m := s.w.Model[n]
		maphash.WriteComparable(&h, m.seq())
		if m == nil {
			continue
		}
		for _, seq := range m.Tagged {
			maphash.WriteComparable(&h, seq)
		}
		for i := range m.Records {
			r := &m.Records[i]
			maphash.WriteComparable(&h, [...]string{r.Name, r.Reason, r.Actor, r.Key, r.Content})
			maphash.WriteComparable(&h, [...]int64{r.Time, r.State.Gold, r.State.Core.Trail, r.due()})
			maphash.WriteComparable(&h, r.Move)
			maphash.WriteComparable(&h, r.Joint)
			if r.Move == (move{}) { // Only its state distinguishes a save, as of package keep, from another.
				c := &r.State.Core
				fmt.Fprint(&h, c.Stage, c.Players, c.Counts, c.Roll, c.Deadline, c.Patience, len(c.Padding), r.State.Extra)
			}
		}
	}
	return h.Sum64()
}
