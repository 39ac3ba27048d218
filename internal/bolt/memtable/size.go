package memtable

import "github.com/liap-tui/savepoint/engine"

// Size is the size in bytes of some groups, and the number of machines that they create.
type Size struct {
	Bytes       int64
	NewMachines int64
}

// Sizes returns the size of the groups in the active generation, which no checkpoint has frozen
// yet, and the size of all groups in the memtable.
func (t *Table) Sizes() (active, all Size) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, gen := range t.generations {
		all.Bytes += gen.bytes
		all.NewMachines += gen.born
	}
	return Size{t.active().bytes, t.active().born}, all
}

// Unstored measures the data that is still to be stored in the buckets.
type Unstored struct {
	Bytes       int64
	Machines    int64 // a machine may be counted more than once
	NewMachines int64
}

// Unstored returns how much a checkpoint of all groups would store.
func (t *Table) Unstored() (u Unstored) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, gen := range t.generations {
		u.Bytes += gen.stored
		u.Machines += int64(len(gen.latest))
		u.NewMachines += gen.born
	}
	return u
}

// Add adds to u the data that steps will store.
func (u *Unstored) Add(steps []engine.Step) {
	for i := range steps {
		u.Machines += int64(len(steps[i].Writes))
		for k := range steps[i].Writes {
			w := &steps[i].Writes[k]
			u.Bytes += int64(len(w.Machine) + len(w.Head))
			if w.Expect == 0 {
				u.NewMachines++
			}
			for n := range w.Events {
				u.Bytes += int64(len(w.Events[n].Bytes))
			}
			for n := range w.Snapshots {
				u.Bytes += int64(len(w.Snapshots[n].Bytes))
			}
		}
	}
}
