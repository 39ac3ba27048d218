package memtable

import "iter"

// Chain is the writes to one machine in one generation. It has at least one. The bytes that its
// methods return point into the memtable, and are valid until [Table.Release] or [Table.Reset].
type Chain struct {
	gen *generation
	at  int // index in gen.latest and gen.keys
}

// Chains returns the chains of all machines, oldest generation first. A machine has one chain for
// each generation in which it was written.
func (f Frozen) Chains() iter.Seq[Chain] { return chainsOf(f.generations) }

// Chains is like [Frozen.Chains] for all groups in t. The caller must have the only reference to t.
func (t *Table) Chains() iter.Seq[Chain] { return chainsOf(t.generations) }

func chainsOf(generations []*generation) iter.Seq[Chain] {
	return func(yield func(Chain) bool) {
		for _, gen := range generations {
			for at := range gen.keys {
				if !yield(Chain{gen, at}) {
					return
				}
			}
		}
	}
}

// Machine returns the machine key.
func (c Chain) Machine() string { return c.gen.keys[c.at] }

// Len returns the number of writes.
func (c Chain) Len() int { return int(c.gen.latest[c.at].n) }

// First returns the oldest write.
func (c Chain) First() []byte {
	first := c.gen.writes.oldest(c.last(), func(*writeRef) bool { return true })
	return c.gen.ref(first).Bytes
}

// Latest returns the latest write.
func (c Chain) Latest() []byte { return c.gen.ref(c.last()).Bytes }

// AppendSnapshotWrites appends the writes that store or drop snapshots to dst, latest first.
func (c Chain) AppendSnapshotWrites(dst []Write) []Write {
	writes := &c.gen.writes
	at := writes.withSnaps(c.last())
	for at != noWrite {
		dst = append(dst, c.gen.ref(at))
		at = writes.withSnaps(writes.at(at).before)
	}
	return dst
}

// last returns the index of the latest write.
func (c Chain) last() int32 { return c.gen.latest[c.at].last }
