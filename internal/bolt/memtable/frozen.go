package memtable

import "slices"

// Frozen is the groups that a checkpoint stores. They no longer change, and can be read without a
// lock. The bytes that its methods return point into the memtable, and are valid until
// [Table.Release] or [Table.Reset]. The zero value is empty.
type Frozen struct {
	generations []*generation // oldest first
}

// Freeze returns all groups, for a checkpoint. Groups that are added later go into a new
// generation.
func (t *Table) Freeze() Frozen {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.active(); len(a.entries) > 0 {
		t.generations = append(t.generations, newGeneration(a.id+1, len(a.machines), &t.kept))
	}
	return Frozen{slices.Clone(t.generations[:len(t.generations)-1])}
}

// Entries returns the entries of the groups, in order.
func (f Frozen) Entries() (entries []Entry) {
	for _, gen := range f.generations {
		entries = append(entries, gen.entries...)
	}
	return entries
}

// Size returns the total length of the entries' payloads.
func (f Frozen) Size() (bytes int64) {
	for _, gen := range f.generations {
		bytes += gen.bytes
	}
	return bytes
}

// AppendWrites appends the writes to a machine to dst, latest first.
func (f Frozen) AppendWrites(dst []Write, machine string) []Write {
	for _, gen := range slices.Backward(f.generations) {
		for at := gen.last(machine); at != noWrite; at = gen.writes.at(at).before {
			dst = append(dst, gen.ref(at))
		}
	}
	return dst
}

// Release drops the groups of f, after a checkpoint has stored them in the buckets. f must be the
// latest result of Freeze, and must not be used afterwards.
func (t *Table) Release(f Frozen) {
	t.mu.Lock()
	generations := min(len(f.generations), len(t.generations)-1) // Reset may have dropped them
	stored := t.generations[:generations]
	t.generations = slices.Clone(t.generations[generations:])
	t.mu.Unlock()
	for _, gen := range stored {
		gen.letGo()
	}
}
