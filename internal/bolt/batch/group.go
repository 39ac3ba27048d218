package batch

import (
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// A Group validates a group of steps and builds its journal record, without writing to the
// buckets. It is reused for each group, and caches the heads of recently written machines.
//
// A group takes these calls: Begin, ReadHeads if necessary, Build, CacheHeads once the record is
// durable, and End.
type Group struct {
	Ledger Ledger
	Record *Record

	opt      Options
	memtable *memtable.Table
	heads    headCache
	missing  []*machineState // the machines whose heads are not in memory
}

// NewGroup returns a group for the journal whose writes are in t.
func NewGroup(o Options, t *memtable.Table) *Group {
	g := &Group{opt: o, memtable: t, Record: NewRecord(o.Keys, o.NoCompression)}
	g.Ledger.opt = &g.opt
	return g
}

// Begin starts a group that continues from the counters c. It looks for the heads of its machines in
// the cache, and then in the memtable. If it does not find all of them, the caller must call
// ReadHeads.
func (g *Group) Begin(c layout.Counters, steps []engine.Step) (foundAll bool, err error) {
	l := &g.Ledger
	l.begin(c)
	u := g.memtable.Unstored()
	u.Add(steps)
	l.full = g.opt.Full(u)
	g.heads.group++
	for i := range steps {
		for k := range steps[i].Writes {
			m, found, err := g.machineOf(&steps[i].Writes[k])
			if err != nil {
				return false, err
			}
			l.prepared = append(l.prepared, m)
			if !found {
				g.missing = append(g.missing, m)
			}
		}
	}
	return len(g.missing) == 0, nil
}

// ReadHeads reads the remaining heads from the file. If one of them is corrupt, it sets
// g.Ledger.Damaged, and the group must bypass the journal.
func (g *Group) ReadHeads(tx *buckets.Tx) error {
	l := &g.Ledger
	l.tx = tx
	for _, m := range g.missing {
		l.read(m)
		buckets.ProveEnds(tx, m.head.Number)
		m.head.Bytes = nil
		m.before.Bytes = nil
	}
	l.tx = nil
	return nil
}

// Build validates the steps, fills in their results, and appends the accepted ones to the record.
func (g *Group) Build(steps []engine.Step, out []engine.Result) {
	l, r := &g.Ledger, g.Record
	r.begin(l)
	for i := range steps {
		s := &steps[i]
		out[i].Err = l.take(s)
		if out[i].Err != nil {
			continue
		}
		out[i].Pos = l.positions(s)
		r.add(l, s)
	}
	r.end()
}

// CacheHeads is called once the group is durable and in the memtable. It copies the group's heads to
// the cache, where the next group finds them.
func (g *Group) CacheHeads() {
	g.heads.putAll(&g.Ledger)
	clear(g.Record.Spans)
}

// Bypassed is called once b has stored the journal's groups, and further steps, in the buckets. It
// replaces the cached heads with those of b.
func (g *Group) Bypassed(b *Batch) {
	g.heads.clear()
	g.heads.putAll(&b.Ledger)
}

// End drops all references to the caller's data.
func (g *Group) End() {
	g.missing = nil
	g.Ledger.end()
}

// machineOf returns the machineState in which the current group tracks the machine that w writes
// to. It returns nil if the machine key is invalid. If found is false, the head is not in memory,
// and the caller must read it from the file.
func (g *Group) machineOf(w *engine.Write) (m *machineState, found bool, err error) {
	l := &g.Ledger
	key := w.Machine
	mem := g.heads.known(w.Memo)
	if mem == nil {
		if m := l.machines[key]; m != nil {
			return m, true, nil
		}
		if key == "" || len(key) > buckets.MaxKey {
			return nil, true, nil
		}
		mem = g.heads.get(key)
	}
	if mem != nil && mem.group == g.heads.group {
		return mem.state, true, nil
	}
	m = l.newMachine(key)
	found = mem != nil
	if !found {
		l.machines[key] = m
		mem = &memtableMachine{cache: &g.heads}
		if mem.head, found, err = g.memtableHead(key); err != nil {
			return nil, false, err
		}
	}
	mem.group = g.heads.group
	mem.state = m
	m.mem = mem
	if w.Memo != nil {
		w.Memo.Known = mem
	}
	if found {
		m.head = mem.head
		m.before = mem.head
		m.exists = true
		m.stored = true
	}
	return m, found, nil
}

// memtableHead returns the head of a machine if the memtable has one. The result omits the opaque
// bytes of Write.Head.
func (g *Group) memtableHead(key string) (h layout.Head, ok bool, err error) {
	ref, ok := g.memtable.Latest(key)
	if !ok {
		return layout.Head{}, false, nil
	}
	var w format.StepWrite
	if err := w.Parse(ref.Bytes); err != nil {
		return layout.Head{}, false, fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	h = layout.HeadOfWrite(&w)
	g.Ledger.phases.Set(&h, h.Bytes)
	h.Bytes = nil
	return h, true, nil
}
