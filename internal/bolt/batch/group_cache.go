package batch

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// headCache caches the heads of recently written machines, with one memtableMachine per machine
// key. It consists of two maps, active and frozen. When the active map is full, it replaces the
// frozen map, whose entries are evicted. Only the committer changes heads, so the cache is never
// stale.
type headCache struct {
	active, frozen map[string]*memtableMachine
	epoch          uint64 // increases whenever machines are dropped
	group          uint64 // the number of the group being committed
}

// memtableMachine is what the committer caches about a machine: its head, without layout.Head.Bytes,
// and its place in the memtable.
type memtableMachine struct {
	head  layout.Head
	place memtable.Hint

	cache *headCache
	epoch uint64        // the epoch in which it was put into the active half; 0 = never
	group uint64        // the last group that wrote to the machine
	state *machineState // its state in that group
}

// hint returns the machine's place in the memtable, or nil if m is nil.
func (m *memtableMachine) hint() *memtable.Hint {
	if m == nil {
		return nil
	}
	return &m.place
}

var headsKept = threshold.New("bolt.headsKept", 16<<10, 1) // in each half

// known returns the cache entry that an earlier group saved in memo, which avoids a lookup by key.
// It returns nil if there is none. It also returns nil if that entry has been evicted, because the
// cache may now have a different entry for the same key.
func (c *headCache) known(memo *engine.Memo) *memtableMachine {
	if memo == nil {
		return nil
	}
	m, _ := memo.Known.(*memtableMachine)
	if m == nil || m.cache != c {
		return nil
	}
	if m.group != c.group && !c.has(m) { // evicted
		return nil
	}
	return m
}

// has reports whether m is still cached, in either the active or the frozen map.
func (c *headCache) has(m *memtableMachine) bool { return m.epoch > 0 && m.epoch+1 >= c.epoch }

// get returns the cache entry for a machine key, or nil if there is none.
func (c *headCache) get(machine string) *memtableMachine {
	if m := c.active[machine]; m != nil {
		return m
	}
	return c.frozen[machine]
}

// put adds m to the active map. If m was in the frozen map, this saves it from the next eviction.
func (c *headCache) put(machine string, m *memtableMachine) {
	if m.epoch == c.epoch && c.active != nil {
		return
	}
	if c.active == nil || len(c.active) >= headsKept {
		c.frozen = c.active
		c.active = make(map[string]*memtableMachine, headsKept/4)
		c.epoch++
	}
	m.epoch = c.epoch
	c.active[machine] = m
}

// putAll caches the heads that l has changed.
func (c *headCache) putAll(l *Ledger) {
	for _, m := range l.touched {
		if m.changed && m.exists {
			if m.mem == nil {
				m.mem = &memtableMachine{cache: c}
			}
			m.mem.head = m.head
			m.mem.head.Bytes = nil
			c.put(m.key, m.mem)
		}
	}
}

// clear drops all machines.
func (c *headCache) clear() {
	c.active = nil
	c.frozen = nil
	c.epoch += 2
}
