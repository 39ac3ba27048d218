package leaderboard

import (
	"maps"
	"slices"
	"sync"
)

// risingScores tracks the scores to which this process is adding a win. Top searches the labels
// downward, so such a score can move to a label that the search has passed. A lock around the search
// would prevent that too, but would make visitors and wins wait for each other.
type risingScores struct {
	mu       sync.Mutex
	writes   map[string]int     // the number of running writes, by the ID of the score
	watchers map[*[]string]bool // the IDs that each running search has to check
}

// begin must precede a write to a score, and end must follow it.
func (r *risingScores) begin(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.writes == nil {
		r.writes = map[string]int{}
	}
	r.writes[id]++
	for ids := range r.watchers {
		*ids = append(*ids, id)
	}
}

func (r *risingScores) end(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes[id]--
	if r.writes[id] == 0 {
		delete(r.writes, id)
	}
}

// watch collects the IDs of the scores that are being written at any time until stop is called.
func (r *risingScores) watch() (stop func() []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watchers == nil {
		r.watchers = map[*[]string]bool{}
	}
	ids := slices.Sorted(maps.Keys(r.writes))
	r.watchers[&ids] = true
	return func() []string {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.watchers, &ids)
		return ids
	}
}
