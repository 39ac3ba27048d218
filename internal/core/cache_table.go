package core

import (
	"hash/maphash"
	"sync"
)

// machineTable indexes the in-memory machines of a kind by ID. Each part has its own lock, so calls
// on different machines rarely contend. The maps are keyed by hash rather than by string, so a
// lookup needs few memory reads.
type machineTable struct{ parts [64]tablePart }

type tablePart struct {
	mu     sync.Mutex
	byHash map[uint64]*Machine // the first machine with each hash; slot.same links the others
	_      [48]byte            // pads the part to a cache line
}

var tableSeed = maphash.MakeSeed()

// part returns the part for an ID, and the ID's hash.
func (t *machineTable) part(id string) (*tablePart, uint64) {
	hash := maphash.String(tableSeed, id)
	return &t.parts[hash%uint64(len(t.parts))], hash
}

// find returns the machine, or nil if it is not in memory.
func (t *machineTable) find(id string) *Machine {
	p, hash := t.part(id)
	p.mu.Lock()
	m := p.byHash[hash]
	for m != nil && m.ID != id {
		m = m.slot.same
	}
	p.mu.Unlock()
	return m
}

// add adds a machine, which must not be in the table already.
func (t *machineTable) add(m *Machine) {
	p, hash := t.part(m.ID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byHash == nil {
		p.byHash = map[uint64]*Machine{}
	}
	m.slot.same = p.byHash[hash]
	p.byHash[hash] = m
}

// remove removes a machine, which must be in the table.
func (t *machineTable) remove(m *Machine) {
	p, hash := t.part(m.ID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if first := p.byHash[hash]; first != m {
		for first.slot.same != m {
			first = first.slot.same
		}
		first.slot.same = m.slot.same
	} else if m.slot.same == nil {
		delete(p.byHash, hash)
	} else {
		p.byHash[hash] = m.slot.same
	}
	m.slot.same = nil
}
