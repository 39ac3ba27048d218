package core

import (
	"container/list"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// This file evicts finished and deleted machines long before the cache's limits would. They stay
// for a moment, for players who retry the last move, look at the result or start a rematch.

var (
	// endedTTL is how long an ended machine may stay cached without being used.
	endedTTL = time.Duration(threshold.New("savepoint.endedMillis", 10_000, 2)) * time.Millisecond

	// keptEnded is how many of the machines that this process has ended stay cached. It bounds
	// their memory on a server that ends thousands within endedTTL.
	keptEnded = threshold.New("savepoint.keptEnded", 128, 1)
)

// Ended reports whether h is the head of a finished or deleted machine.
func (k *Kind) Ended(h *record.Head) bool { return h.Deleted || k.Final[h.Phase] }

// An endedSet holds the cached machines that were finished or deleted, either by this process or
// before it loaded them. Some may be in play again.
type endedSet struct {
	all     map[*Machine]*list.Element // the machine's element in recent, or nil
	recent  list.List                  // the machines that this process has ended, in that order
	sweeper *time.Timer                // runs sweepEnded; may be nil while all is empty
}

// add adds m to the set. If this process has just ended m, it becomes the most recent one.
func (s *endedSet) add(m *Machine, justEnded bool) {
	if s.all == nil {
		s.all = map[*Machine]*list.Element{}
	}
	e := s.all[m]
	switch {
	case justEnded && e == nil:
		e = s.recent.PushBack(m)
	case justEnded:
		s.recent.MoveToBack(e)
	}
	s.all[m] = e
}

func (s *endedSet) remove(m *Machine) {
	if e := s.all[m]; e != nil {
		s.recent.Remove(e)
	}
	delete(s.all, m)
}

// addEnded records that m has ended, and evicts the machines that ended longest ago. justEnded is
// false if m had already ended when it was loaded.
func (c *Cache) addEnded(m *Machine, justEnded bool) {
	c.mu.Lock()
	defer c.unlock(false)
	if m.slot.level == nil {
		return // It has been evicted in the meantime.
	}
	c.ended.add(m, justEnded)
	if justEnded {
		c.trimEnded()
		c.trimLater()
	}
	c.sweepEndedLater()
}

// trimEnded reduces c.ended.recent to its last keptEnded machines. Busy machines are left to the
// next call. c.mu is held.
func (c *Cache) trimEnded() {
	next := c.ended.recent.Front()
	for busy := 0; busy < maxBusy && c.ended.recent.Len()-busy > keptEnded; {
		m := next.Value.(*Machine)
		next = next.Next()
		if !c.displaceEnded(m) {
			busy++
		}
	}
}

// sweepEndedLater schedules sweepEnded, if it may have something to do. c.mu is held.
func (c *Cache) sweepEndedLater() {
	expires := c.opt.TTL > 0 && len(c.ended.all) > 0
	if expires && c.ended.sweeper == nil && !c.closed {
		c.ended.sweeper = time.AfterFunc(endedTTL/4, c.sweepEnded)
	}
}

// sweepEnded evicts the ended machines that have been unused for longer than endedTTL.
func (c *Cache) sweepEnded() {
	c.mu.Lock()
	defer c.unlock(false)
	c.ended.sweeper = nil
	if c.closed {
		return
	}
	old := c.at(time.Now().Add(-endedTTL))
	for m := range c.ended.all {
		if m.slot.used.Load() < old {
			c.expireEnded(m)
		}
	}
	c.sweepEndedLater()
}

// displaceEnded calls removeEnded for a machine that others have displaced from c.ended.recent.
// Bounding their memory matters more than its snapshot at Close. If m is busy, displaceEnded does
// nothing and returns false. c.mu is held.
func (c *Cache) displaceEnded(m *Machine) bool {
	if !m.tryLock() {
		return false
	}
	defer m.Unlock()
	return c.removeEnded(m)
}

// expireEnded removes a machine that has outlived endedTTL from c.ended, and evicts it unless it
// has a reason to stay. If m is busy, it does nothing. c.mu is held.
func (c *Cache) expireEnded(m *Machine) {
	if !m.tryLock() {
		return
	}
	defer m.Unlock()
	needsClose := m.Kind.Tails == nil && m.Exists() && m.snapshotAtClose()
	if needsClose { // Close would not find it again.
		c.ended.remove(m)
		return
	}
	c.removeEnded(m)
}

// removeEnded removes a locked machine from c.ended, and evicts it unless it has a reason to stay.
// The cache's other limits then apply. If the eviction has to wait for writes to become durable,
// removeEnded does nothing and returns false. c.mu is held.
func (c *Cache) removeEnded(m *Machine) bool {
	inPlay := m.Known && !m.Kind.Ended(&m.Head)
	unstored := m.failed.Load() || m.doubt.Load() // Flush and Close have to report that.
	if inPlay || unstored {
		c.ended.remove(m)
		return true
	}
	if !c.evictLocked(m) {
		return false
	}
	c.expired++ // A larger cache would not have kept it.
	return true
}
