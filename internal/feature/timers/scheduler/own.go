package scheduler

import (
	"maps"
	"sync"
)

// OwnWrites remembers the records that this process has stored, until the feed has passed them.
// Such a write has put the machine's timer into the queue, and has seen all earlier records. Only a
// later record can therefore bring an unknown timer.
type OwnWrites struct {
	mu     sync.Mutex
	latest map[string]uint64 // positions by ID; nil unless a Run follows the feed
}

// Stored records that this process has stored a machine's record at the position pos.
func (w *OwnWrites) Stored(id string, pos uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.latest != nil {
		w.latest[id] = pos
	}
}

// track makes w remember writes until stop is called.
func (w *OwnWrites) track() (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest = map[string]uint64{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.latest = nil
	}
}

// foreign returns the machines that another process may have written to last. fed holds their last
// positions in the feed, which has been read up to the position read.
func (w *OwnWrites) foreign(fed map[string]uint64, read uint64) (ids []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, pos := range fed {
		if pos > w.latest[id] {
			ids = append(ids, id)
		}
	}
	maps.DeleteFunc(w.latest, func(_ string, pos uint64) bool { return pos <= read })
	return ids
}
