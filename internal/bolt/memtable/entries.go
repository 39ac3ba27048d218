package memtable

import (
	"cmp"
	"slices"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// Entry is the payload of one journal record: one group.
type Entry struct {
	LSN     uint64
	Payload []byte
}

// Entries returns copies of all journal entries in the memtable. t may be nil.
func (t *Table) Entries() (entries []Entry) {
	if t == nil {
		return nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, gen := range t.generations {
		for _, e := range gen.entries {
			entries = append(entries, Entry{e.LSN, slices.Clone(e.Payload)})
		}
	}
	return entries
}

// EntriesFrom returns the entries from lsn on, in order. Their payloads are not copied, so the
// caller must prevent Release and Reset while it uses them.
func (t *Table) EntriesFrom(lsn uint64) (entries []Entry) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, gen := range t.generations {
		at, _ := slices.BinarySearchFunc(gen.entries, lsn, func(e Entry, lsn uint64) int { return cmp.Compare(e.LSN, lsn) })
		entries = append(entries, gen.entries[at:]...)
	}
	return entries
}

// EntriesAfter returns copies of the oldest entries that may have positions after pos, in
// order, at most limit of them. t may be nil.
func (t *Table) EntriesAfter(pos uint64, limit int) (entries []Entry) {
	if t == nil {
		return nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	bytes := 0
	for i, gen := range t.generations {
		if i+1 < len(t.generations) && t.generations[i+1].search(pos+1) > 0 {
			continue // It has nothing after pos, and must not use up the limits.
		}
		at := gen.search(pos + 1)
		if at == 0 && len(entries) == 0 {
			// The next position is in the buckets, so the caller only needs to know where the
			// groups begin.
			limit = 1
		}
		for _, e := range gen.entries[max(1, at)-1:] { // the entry before may have positions after pos
			if len(entries) == limit || bytes >= CopiedBytes {
				return entries
			}
			entries = append(entries, Entry{e.LSN, slices.Clone(e.Payload)})
			bytes += len(e.Payload)
		}
	}
	return entries
}

// EntriesBefore returns copies of the latest entries that have positions before pos, in order, at
// most limit of them. t may be nil.
func (t *Table) EntriesBefore(pos uint64, limit int) (entries []Entry) {
	if t == nil {
		return nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	bytes := 0
	for i := len(t.generations) - 1; i >= 0; i-- {
		gen := t.generations[i]
		for at := gen.search(pos-1) - 1; at >= 0; at-- {
			if len(entries) >= limit || bytes >= CopiedBytes {
				break
			}
			e := &gen.entries[at]
			entries = append(entries, Entry{e.LSN, slices.Clone(e.Payload)})
			bytes += len(e.Payload)
		}
	}
	slices.Reverse(entries)
	return entries
}

// CopiedBytes limits how much EntriesAfter and EntriesBefore copy. The first group is always
// copied.
var CopiedBytes = threshold.New("bolt.copiedBytes", 512<<10, 64)
