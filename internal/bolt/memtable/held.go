package memtable

import "github.com/liap-tui/savepoint/internal/storage/format"

// Held is the writes that a machine had in one generation when [Table.Hold] was called. They can be
// read without a lock. Methods identify a write by an index, which is valid if [Held.Has] accepts
// it. The bytes that they return point into the memtable, and are valid until Release.
type Held struct {
	gen     *generation
	entries []Entry
	writes  writeList
	first   int32 // the oldest write that the transaction does not see
	latest  int32
}

// Hold appends to dst one Held for each generation that contains writes to the machine, oldest
// first. Each of those generations stays in memory until the caller calls [Held.Release]. t may be
// nil.
func (t *Table) Hold(machine string, dst []Held) []Held {
	if t == nil {
		return dst
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, gen := range t.generations {
		if latest := gen.last(machine); latest != noWrite {
			gen.holders.Add(1)
			dst = append(dst, Held{gen: gen, entries: gen.entries, writes: gen.writes, latest: latest})
		}
	}
	return dst
}

// RestrictToAfter restricts h to the writes after lsn, and reports whether there are any.
func (h *Held) RestrictToAfter(lsn uint64) bool {
	is := func(w *writeRef) bool { return refIn(h.entries, w).LSN > lsn }
	if !is(h.writes.at(h.latest)) {
		return false
	}
	h.first = h.writes.oldest(h.latest, is)
	return true
}

// First returns the oldest write. RestrictToAfter must have returned true.
func (h *Held) First() []byte { return h.Bytes(h.first) }

// Latest returns the latest write.
func (h *Held) Latest() []byte { return h.Bytes(h.latest) }

// Has reports whether i, which another method has returned, is the index of a write in h.
func (h *Held) Has(i int32) bool { return i >= h.first }

// Bytes returns write i.
func (h *Held) Bytes(i int32) []byte { return refIn(h.entries, h.writes.at(i)).Bytes }

// UpTo returns the index of the latest write that starts before seq, and so may contain records up
// to seq. The index is invalid if there is none.
func (h *Held) UpTo(seq uint64) int32 {
	is := func(w *writeRef) bool {
		before, _ := format.PeekSeqs(refIn(h.entries, w).Bytes)
		return before >= seq
	}
	if latest := h.writes.at(h.latest); !is(latest) {
		return h.latest
	}
	return h.writes.at(h.writes.oldest(h.latest, is)).before
}

// Previous returns the index of the write before write i. The index is invalid if there is none.
func (h *Held) Previous(i int32) int32 { return h.writes.at(i).before }

// LatestWithSnapshots returns the index of the latest write that stores or drops snapshots. The
// index is invalid if there is none.
func (h *Held) LatestWithSnapshots() int32 { return h.writes.withSnaps(h.latest) }

// PreviousWithSnapshots is like Previous, but skips writes that neither store nor drop snapshots.
func (h *Held) PreviousWithSnapshots(i int32) int32 { return h.writes.withSnaps(h.Previous(i)) }

// Release allows the memory of the writes to be freed. It must be called exactly once.
func (h *Held) Release() { h.gen.letGo() }

// Holds returns the number of unreleased holds on the generations that are still in t. Tests use it
// to find leaks.
func (t *Table) Holds() (n int) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, gen := range t.generations {
		n += int(gen.holders.Load()) - 1 // The table has one reference.
	}
	return n
}
