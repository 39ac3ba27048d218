package memtable

import (
	"sort"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/storage/format"
)

// generation is a part of a memtable that is frozen and released as a unit.
type generation struct {
	id       uint64
	machines map[string]int32 // index in latest
	latest   []machineWrites  // of each machine
	keys     []string         // the machine keys, in the order of latest
	order    keyOrder
	writes   writeList
	entries  []Entry
	bytes    int64        // of the entries
	stored   int64        // like bytes, but without the heads that later writes replace
	born     int64        // how many machines are new
	payloads arena        // of the entries
	holders  atomic.Int32 // reference count: the memtable and its readers
}

// machineWrites locates the chain of one machine's writes in a generation.
type machineWrites struct {
	last int32 // index in writes; noWrite if there is none
	n    int32 // number of writes
}

// newGeneration returns an empty generation with capacity for the given number of machines. kept is
// the pool from which it takes the memory for its payloads.
func newGeneration(id uint64, machines int, kept *arenaPieces) *generation {
	g := &generation{
		id:       id,
		machines: make(map[string]int32, machines),
		keys:     make([]string, 0, machines),
		payloads: arena{kept: kept},
	}
	g.holders.Store(1)
	return g
}

// add appends an entry, without copying its payload, and records its writes.
func (g *generation) add(entry Entry, spans []Span) {
	g.entries = append(g.entries, entry)
	g.bytes += int64(len(entry.Payload))
	for i := range spans {
		g.put(&spans[i])
	}
}

// put records the write s as the latest write to its machine. s must belong to the entry that was
// added to g last.
func (g *generation) put(s *Span) {
	var at int32
	known := s.Hint != nil && s.Hint.generation == g.id
	if known {
		at = s.Hint.at
	} else {
		at, known = g.machines[s.Machine]
	}
	if !known {
		at = int32(len(g.latest))
		g.machines[s.Machine] = at
		g.latest = append(g.latest, machineWrites{last: noWrite})
		g.keys = append(g.keys, s.Machine)
	}
	g.stored += int64(s.To - s.From)
	if known {
		g.stored -= int64(s.HeadSize)
	}
	if s.Creates {
		g.born++
	}
	w := writeRef{entry: uint32(len(g.entries) - 1), from: uint32(s.From)}
	if s.Snapshots {
		w.entry |= ownSnaps | spanSnaps
	}
	g.writes.add(w, &g.latest[at])
	if s.Hint != nil {
		s.Hint.generation = g.id
		s.Hint.at = at
	}
}

// letGo releases one reference to g. Releasing the last reference frees the memory of its payloads.
func (g *generation) letGo() {
	if g.holders.Add(-1) == 0 {
		g.payloads.free()
	}
}

// last returns the index of the machine's latest write, or noWrite.
func (g *generation) last(machine string) int32 {
	if i, ok := g.machines[machine]; ok {
		return g.latest[i].last
	}
	return noWrite
}

// ref returns write i. The result points into its entry.
func (g *generation) ref(i int32) Write { return refIn(g.entries, g.writes.at(i)) }

func refIn(entries []Entry, w *writeRef) Write {
	e := &entries[w.entry&^snapsFlags]
	write, _, _ := format.CutWrite(e.Payload[w.from-4:]) // the write is preceded by its length
	return Write{LSN: e.LSN, Bytes: write[:len(write):len(write)]}
}

// search returns the index of the first entry whose records all have positions greater than pos, or
// len(g.entries) if there is none.
func (g *generation) search(pos uint64) int {
	return sort.Search(len(g.entries), func(i int) bool {
		var head format.GroupHeader
		_, err := head.Cut(g.entries[i].Payload)
		return err == nil && head.Pos >= pos
	})
}
