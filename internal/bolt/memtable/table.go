package memtable

import "sync"

// Table is a memtable. It is safe for concurrent use, unless a method says otherwise.
type Table struct {
	mu          sync.RWMutex
	generations []*generation // oldest first; the last one is active
	kept        arenaPieces
}

// New returns an empty memtable. To free its memory, call Reset and then FreeUnused.
func New() *Table {
	t := &Table{}
	t.generations = []*generation{newGeneration(1, 0, &t.kept)}
	return t
}

// active returns the generation that Add fills. The caller holds mu.
func (t *Table) active() *generation { return t.generations[len(t.generations)-1] }

// Add adds a durable group, whose writes are at the given spans. It copies the payload.
func (t *Table) Add(entry Entry, spans []Span) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry.Payload = t.active().payloads.copy(entry.Payload)
	t.active().add(entry, spans)
}

// Adopt is like Add, but takes ownership of the payload. No other goroutine may be using t.
func (t *Table) Adopt(entry Entry, spans []Span) { t.active().add(entry, spans) }

// Reset drops all generations. Their content must be in the buckets.
func (t *Table) Reset() {
	t.mu.Lock()
	stored := t.generations
	t.generations = []*generation{newGeneration(t.active().id+1, 0, &t.kept)}
	t.mu.Unlock()
	for _, gen := range stored {
		gen.letGo()
	}
}

// FreeUnused returns the memory of dropped generations to the operating system immediately.
// Otherwise it is kept for reuse for some seconds.
func (t *Table) FreeUnused() { t.kept.drop() }
