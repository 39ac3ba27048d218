package bolt

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// fileCounters holds the last numbers assigned, so that none is reused, and the number of machines.
// It is stored under countersLast.
type fileCounters struct {
	number   uint64 // last machine number assigned
	pos      uint64 // last position assigned
	machines uint64 // number of machines that exist
}

// countersLen is the encoded length of a fileCounters, not including the list of optional fields
// that follows it.
const countersLen = 24

func (c *fileCounters) append(dst []byte) []byte {
	var b [countersLen + 1]byte // the last byte is the empty list of fields
	binary.BigEndian.PutUint64(b[0:], c.number)
	binary.BigEndian.PutUint64(b[8:], c.pos)
	binary.BigEndian.PutUint64(b[16:], c.machines)
	return format.AppendValue(dst, &format.Header{Type: format.TypeCounters, Raw: uint32(len(b))}, b[:], nil)
}

func parseCounters(b []byte) (c fileCounters, err error) {
	h, payload, err := format.ParseValue(b, longestMeta)
	if err != nil {
		return c, err
	}
	if h.Type != format.TypeCounters || len(payload) < countersLen {
		return c, fmt.Errorf("value is a %s of %d bytes, not the machine number and position counters", h.Type, len(payload))
	}
	if err := format.SkipFields(payload[countersLen:]); err != nil {
		return c, err
	}
	return fileCounters{binary.BigEndian.Uint64(payload), binary.BigEndian.Uint64(payload[8:]), binary.BigEndian.Uint64(payload[16:])}, nil
}

// storedCounters returns the counters in the buckets. Its error matches ErrCorrupt.
func storedCounters(tx *txn) (fileCounters, error) {
	c, err := parseCounters(tx.counters.get(countersLast))
	if err != nil {
		return c, fmt.Errorf("%w: counters: %w", engine.ErrCorrupt, err)
	}
	return c, nil
}

// headCounts holds the number of machines for each combination of kind, schema version, phase and
// deleted flag. This file calls such a combination a group. Its map key is an engine.Count whose
// Machines field is 0. The counts are stored in the same transactions as the heads. A machine with
// a corrupt head is counted under kind 0.
//
// An application may use any number of phases, so each schema version is limited to maxPhases+1
// counts. Once the limit is reached, new phases share one count, under engine.OtherPhases. Until
// that shared count drops to zero, no separate count is added or removed. The machines of one phase
// are therefore never split between a separate count and the shared one.
type headCounts map[engine.Count]int64

const (
	maxPhases    = 1000
	longestPhase = 255 // a longer phase is counted under engine.OtherPhases
)

func (c headCounts) add(change headCounts) {
	for g, n := range change {
		if n != 0 {
			c.addGroup(g, n)
		}
	}
}

func (c headCounts) addGroup(g engine.Count, n int64) {
	others := othersOf(g)
	_, crowded := c[others]
	have, counted := c[g]
	shared := g == others || len(g.Phase) > longestPhase
	if !shared && !counted { // a new phase
		shared = crowded || c.full(g)
	}
	switch {
	case shared:
		c[others] += n
		if c[others] == 0 {
			delete(c, others)
			maps.DeleteFunc(c, func(o engine.Count, n int64) bool { return n == 0 && othersOf(o) == others })
		}
	case have+n == 0 && !crowded:
		delete(c, g)
	default:
		c[g] = have + n
	}
}

// full reports whether c already has counts for maxPhases phases with the kind and schema version
// of g, which is the limit.
func (c headCounts) full(g engine.Count) bool {
	if len(c) < maxPhases {
		return false
	}
	n := 0
	for o := range c {
		if o.Kind == g.Kind && o.Schema == g.Schema {
			n++
		}
	}
	return n >= maxPhases
}

// othersOf returns the key of the shared count, engine.OtherPhases, for the kind and schema version
// of g.
func othersOf(g engine.Count) engine.Count {
	return engine.Count{Kind: g.Kind, Schema: g.Schema, Phase: engine.OtherPhases}
}

// total returns the number of heads; ok is false if a count is below zero.
func (c headCounts) total() (n int64, ok bool) {
	ok = true
	for _, m := range c {
		n += m
		ok = ok && m >= 0
	}
	return n, ok
}

// putCounts stores the counts in sorted order. Each group is encoded in big-endian byte order as
// the kind (4 bytes), the schema version (8), a deleted flag (1), the number of heads (8), the
// length of the phase (1) and the phase.
func putCounts(tx *txn, c headCounts) error {
	var b []byte
	for _, g := range slices.SortedFunc(maps.Keys(c), engine.Count.Compare) {
		b = binary.BigEndian.AppendUint32(b, g.Kind)
		b = binary.BigEndian.AppendUint64(b, g.Schema)
		deleted := byte(0)
		if g.Deleted {
			deleted = 1
		}
		b = binary.BigEndian.AppendUint64(append(b, deleted), uint64(c[g]))
		b = append(append(b, byte(len(g.Phase))), g.Phase...)
	}
	return tx.counters.put(countersHeads, tx.cipher().AppendValue(nil, format.Header{Type: format.TypeCounts, Raw: uint32(len(b))}, b, nil))
}

const (
	headCountLen = 22       // without the phase
	longestCount = 64 << 20 // maximum size of the stored counts that readCounts accepts
)

func readCounts(tx *txn) (headCounts, error) {
	b := tx.counters.get(countersHeads)
	if b == nil {
		return nil, fmt.Errorf("the machine counts are missing")
	}
	h, payload, err := format.ParseSealed(b, longestCount)
	if err == nil {
		payload, _, err = tx.keys.Open(nil, &h, payload)
	}
	if err != nil {
		return nil, err
	}
	if h.Type != format.TypeCounts {
		return nil, fmt.Errorf("value is a %s, not the machine counts", h.Type)
	}
	c := headCounts{}
	for len(payload) > 0 {
		if len(payload) < headCountLen || len(payload) < headCountLen+int(payload[headCountLen-1]) {
			return nil, fmt.Errorf("the machine counts are truncated")
		}
		end := headCountLen + int(payload[headCountLen-1])
		g := engine.Count{Kind: binary.BigEndian.Uint32(payload), Schema: binary.BigEndian.Uint64(payload[4:]),
			Phase: string(payload[headCountLen:end]), Deleted: payload[12] == 1}
		c[g] = int64(binary.BigEndian.Uint64(payload[13:]))
		payload = payload[end:]
	}
	return c, nil
}

// loadOrRecountHeads reads the stored counts and returns them with change added. If the stored
// counts are corrupt, or the result does not add up to machines, it counts all heads again instead.
func loadOrRecountHeads(tx *txn, change headCounts, machines uint64) headCounts {
	c, err := readCounts(tx)
	if err == nil {
		c.add(change)
	}
	n, ok := c.total()
	addsUp := ok && uint64(n) == machines
	if err != nil || !addsUp {
		return recountHeads(tx)
	}
	return c
}

// recountHeads counts all heads.
func recountHeads(tx *txn) headCounts {
	c := headCounts{}
	names := phaseNames{}
	cur := tx.machines.cursor()
	for k, v := cur.first(); k != nil; k, v = cur.next() {
		h, err := openHead(v, k, tx.keys)
		if err != nil {
			h = storedHead{}
		}
		names.set(&h, h.bytes)
		c.addGroup(h.group(), 1)
	}
	return c
}

// liveCounts holds the current machine counts in memory. Unlike the stored counts, they include the
// writes that are only in the journal.
type liveCounts struct {
	machines atomic.Int64  // number of heads
	last     atomic.Uint64 // upper bound on the positions of all readable records
	eras     []engine.Era  // the eras of the positions; set by Open

	mu     sync.Mutex
	counts headCounts
}

func (l *liveCounts) set(c headCounts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts = c
}

// willReach sets the upper bound on readable positions to pos. It must be called before the records
// up to pos become readable.
func (l *liveCounts) willReach(pos uint64) { l.last.Store(pos) }

// setCounters updates the values that change with every transaction.
func (l *liveCounts) setCounters(c *fileCounters) {
	l.machines.Store(int64(c.machines))
	l.last.Store(c.pos)
}

func (l *liveCounts) add(change headCounts) {
	if len(change) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.add(change)
}

// all returns the counts that are not zero, in order.
func (l *liveCounts) all() []engine.Count {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]engine.Count, 0, len(l.counts))
	for _, g := range slices.SortedFunc(maps.Keys(l.counts), engine.Count.Compare) {
		g.Machines = l.counts[g]
		if g.Machines > 0 {
			out = append(out, g)
		}
	}
	return out
}

// countChanges returns how the writes in the memtable mt change the stored headCounts. mt must be a
// new memtable with a single generation. If follows is not nil, it is called with the oldest write
// of each machine.
func countChanges(e *Engine, mt *memtable.Table, follows followCheck) (headCounts, error) {
	change := headCounts{}
	names := phaseNames{}
	var w format.StepWrite
	err := e.view(func(tx *txn) error {
		for chain := range mt.Chains() {
			if err := w.Parse(chain.Latest()); err != nil {
				return err
			}
			h := headOfWrite(&w)
			names.set(&h, w.Head)
			change[h.group()]++
			var before storedHead
			if b := tx.machines.get(w.Machine); b != nil {
				var err error
				if before, err = openHead(b, w.Machine, e.opt.keys); err != nil {
					before = storedHead{}
				}
				names.set(&before, before.bytes)
				change[before.group()]--
			}
			if follows == nil {
				continue
			}
			if err := w.Parse(chain.First()); err != nil {
				return err
			}
			if err := follows(&w, &before); err != nil {
				return err
			}
		}
		return nil
	})
	return change, err
}

// A followCheck verifies that w, a machine's oldest write in the journal, continues from before,
// the machine's head in the buckets. before is the zero value if the buckets have no head for the
// machine.
type followCheck func(w *format.StepWrite, before *storedHead) error

// phaseNames interns recently read phases, so that the heads of many machines can share one string.
type phaseNames map[string]string

// set sets h.phase and h.deleted by decoding b, which is the Write.Head that is stored in the head.
func (p phaseNames) set(h *storedHead, b []byte) {
	phase, deleted, _ := record.PeekPhase(b)
	h.deleted = deleted
	if h.phase == string(phase) {
		return
	}
	name, ok := p[string(phase)]
	if !ok {
		if len(p) >= maxPhases {
			clear(p)
		}
		name = string(phase)
		p[name] = name
	}
	h.phase = name
}
