package memtable

import "github.com/liap-tui/savepoint/internal/storage/format"

// Write is one encoded write, together with the LSN of the journal entry that contains it.
type Write struct {
	LSN   uint64
	Bytes []byte
}

// Latest returns a copy of the machine's latest write, reduced to the part that describes the head:
// events and snapshots are omitted. ok is false if the memtable has no write to the machine.
func (t *Table) Latest(machine string) (ref Write, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	ref, _ = t.latestLocked(machine, nil)
	return ref, ref.LSN > 0
}

// LatestOf is like Latest for several machines, and appends one result per machine to dst. For a
// machine that is not in the memtable it appends the zero value, with LSN 0. If t is nil, it
// appends nothing.
func (t *Table) LatestOf(machines []string, dst []Write) []Write {
	if t == nil {
		return dst
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	var buf []byte
	for _, m := range machines {
		var r Write
		r, buf = t.latestLocked(m, buf)
		dst = append(dst, r)
	}
	return dst
}

// latestLocked implements Latest for a caller that holds mu. It appends the reduced write to buf,
// and returns a reference to it along with the extended buf. The reference is the zero value if the
// machine has no write.
func (t *Table) latestLocked(machine string, buf []byte) (Write, []byte) {
	for i := len(t.generations) - 1; i >= 0; i-- {
		if at := t.generations[i].last(machine); at != noWrite {
			ref := t.generations[i].ref(at)
			from := len(buf)
			buf = format.AppendHead(buf, ref.Bytes)
			ref.Bytes = buf[from:len(buf):len(buf)]
			return ref, buf
		}
	}
	return Write{}, buf
}
