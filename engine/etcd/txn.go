package etcd

import (
	"context"
	"fmt"
	"maps"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// txn is a transaction under construction. Writes to the same machine are merged, because etcd
// allows each key to be written only once per transaction.
type txn struct {
	s        *shardEngine
	next     state
	changes  map[string]*change
	order    []string // the machines that change, in the order of their first write
	span     span     // lists the new events
	spans    map[uint64]*span
	tallies  tallies
	counted  [len(tallies{})]bool // which tallies have been copied for modification
	ops      []clientv3.Op
	requires []clientv3.Cmp // conditions in addition to store.expected
	cost     cost
}

// change is what a transaction does to one machine.
type change struct {
	head      *head // the new head; nil if the machine is purged
	events    []event
	snapshots map[uint64][]byte // a nil value removes the snapshot
	ops       []clientv3.Op     // additional operations
	closed    bool              // the next write needs a new transaction, as etcd rejects a put in a deleted range
}

// cost is an upper bound on the size of a transaction, in the units that the cluster limits.
type cost struct{ ops, bytes int }

func (c *cost) add(ops, bytes int) { c.ops, c.bytes = c.ops+ops, c.bytes+bytes }

const (
	opBytes   = 48 // overhead of an operation, apart from its key and value
	headBytes = 160
)

// newTxn returns a transaction without writes that starts from the known state of the shard.
func (s *shardEngine) newTxn() *txn {
	t := &txn{s: s, next: s.known.state, changes: map[string]*change{}, tallies: s.known.tallies, spans: map[uint64]*span{}}
	t.next.clean = s.lease == nil && t.next.clean
	t.span.first = t.next.pos + 1
	t.cost = cost{2 + len(t.tallies), 2048} // the state and the span
	if s.opt.Shared {
		t.cost.add(2, 2*opBytes) // passTurn
	}
	for _, some := range t.tallies {
		t.cost.bytes += 48 * len(some)
	}
	return t
}

// head returns the head of a machine before the next write, or nil.
func (t *txn) head(machine string) *head {
	if c := t.changes[machine]; c != nil {
		return c.head
	}
	h, _ := t.s.known.heads.get(machine)
	return h
}

// add adds a step to the transaction, and stores the step's positions in out. If the step is
// rejected, add stores the error in out instead. fits is false if the step must wait for the next
// transaction.
func (t *txn) add(ctx context.Context, step *engine.Step, out *engine.Result) (fits bool, err error) {
	out.Err = t.refuse(step)
	if out.Err != nil {
		return true, nil
	}
	var total cost
	cuts, spans := make([]cut, len(step.Writes)), map[uint64]*span{}
	for i := range step.Writes {
		w := &step.Writes[i]
		removes := w.Purge || w.TrimTo > 0 || len(w.Restore) > 0
		if c := t.changes[w.Machine]; c != nil && (c.closed || removes) {
			return false, nil
		}
		if old := t.head(w.Machine); removes && !w.Purge && old != nil {
			cuts[i].spans = spans
			if err = t.cut(ctx, w, old, &cuts[i]); err != nil {
				return false, err
			}
		}
		c := t.costOf(w, &cuts[i])
		total.add(c.ops, c.bytes)
	}
	if len(t.changes) > 0 && (t.cost.ops+total.ops > t.s.joined.ops || t.cost.bytes+total.bytes > t.s.joined.bytes) {
		return false, nil
	}
	if t.cost.ops+total.ops > t.s.opt.MaxTxnOps || t.cost.bytes+total.bytes > t.s.opt.MaxRequestBytes {
		out.Err = fmt.Errorf("%w: the step needs %d operations and %d bytes, but the limit per transaction is %d operations and %d bytes: %s", engine.ErrTooLarge,
			t.cost.ops+total.ops, t.cost.bytes+total.bytes, t.s.opt.MaxTxnOps, t.s.opt.MaxRequestBytes, raiseLimits)
		return true, nil
	}
	t.cost.add(total.ops, total.bytes)
	out.Pos = make([]uint64, len(step.Writes))
	for i := range step.Writes {
		out.Pos[i] = t.write(&step.Writes[i], &cuts[i])
	}
	return true, nil
}

// refuse returns an error if the step cannot be stored.
func (t *txn) refuse(step *engine.Step) error {
	if err := step.Check(); err != nil {
		return err
	}
	if err := t.s.CheckLimits(step); err != nil {
		return err
	}
	positions := uint64(0)
	for i := range step.Writes {
		w := &step.Writes[i]
		var have engine.Head
		if h := t.head(w.Machine); h != nil {
			have = h.Head
			if h.repaired {
				have.Token = w.Was
			}
		}
		if err := w.Conflict(have.Seq, have.Token); err != nil {
			return err
		}
		if w.Purge {
			continue
		}
		if n := len(w.Restore); n > 0 && w.Restore[n-1].Pos > t.next.pos {
			return fmt.Errorf("write to machine %q: cannot restore an event at position %d, because that is beyond the last position in the database", w.Machine, w.Restore[n-1].Pos)
		}
		taken := w.Seq - w.Expect
		if taken > engine.MaxSeq-t.next.pos-positions {
			return fmt.Errorf("write to machine %q: no positions left: the database has reached the highest position that a record can have", w.Machine)
		}
		positions += taken
	}
	return nil
}

// costOf returns an upper bound on the operations and bytes that w adds to the transaction.
func (t *txn) costOf(w *engine.Write, cut *cut) (c cost) {
	machine := len(w.Machine)
	if w.Purge {
		if t.head(w.Machine) == nil { // Comparing the shard's state proves that it is still absent.
			return cost{}
		}
		return cost{3, 3*opBytes + 2*machine}
	}
	old, snapshots := t.head(w.Machine), len(w.Snapshots)
	if old != nil {
		snapshots += len(old.snapshots)
	}
	before := t.changes[w.Machine]
	if before == nil {
		c.add(1, 2*machine+opBytes)
	}
	c.add(0, headBytes+len(w.Head)+len(w.Phase)+10*snapshots)
	size := 0
	for i := range w.Events {
		size += len(w.Events[i].Bytes) + 24
	}
	if len(w.Events) > 0 {
		if before == nil || len(before.events) == 0 {
			c.add(1, opBytes)
		}
		c.add(2*size/blockBytes, size+machine+opBytes)
	}
	for i := range w.Snapshots {
		c.add(1, len(w.Snapshots[i].Bytes)+opBytes)
	}
	if len(w.Restore) == 0 { // Otherwise the cut removes them.
		c.add(len(w.Drop), len(w.Drop)*opBytes)
	}
	c.add(cut.cost.ops, cut.cost.bytes)
	return c
}

// write adds w, which must have passed the checks in refuse, to the transaction. It returns the
// position of record w.Seq, or 0 for a purge.
func (t *txn) write(w *engine.Write, cut *cut) uint64 {
	old, c := t.head(w.Machine), t.changes[w.Machine]
	if c == nil {
		c = &change{}
		t.changes[w.Machine] = c
		if old != nil || !w.Purge { // Each costs a read in the transaction's Else branch.
			t.order = append(t.order, w.Machine)
		}
	}
	if old != nil && old.repaired {
		t.next.recount = true
	} else if old != nil {
		t.count(old.counted, -1)
	}
	if w.Purge {
		c.closed = true
		if old != nil {
			t.next.spans.removals++
			for _, key := range []string{eventKey, snapshotKey} {
				c.ops = append(c.ops, t.s.remove(of(key, old.Number), of(key, old.Number+1)))
			}
			c.ops = append(c.ops, clientv3.OpDelete(t.s.at(headKey+w.Machine)))
		}
		return 0
	}
	h := t.newHead(w, old)
	c.head = h
	added := uint64(len(w.Events))
	for i := range w.Events {
		back := added - 1 - uint64(i)
		t.span.add(w.Machine, h.Number, w.Seq-back, h.Pos-back, w.Events[i].Terms.Time)
		if w.Seq-back > w.TrimTo {
			c.events = append(c.events, event{w.Seq - back, h.Pos - back, w.Events[i].Bytes})
		}
	}
	if w.TrimTo > 0 || len(w.Restore) > 0 {
		c.closed = true
		h.changes++
		h.floor = max(h.floor, w.TrimTo)
		if len(w.Restore) > 0 {
			h.floor = w.Restore[0].Seq - 1
		}
		t.next.spans.removals++
		c.ops = append(c.ops, cut.ops...)
		maps.Copy(t.spans, cut.spans)
	}
	t.writeSnapshots(w, c)
	return h.Pos
}

// newHead returns the head after a write.
func (t *txn) newHead(w *engine.Write, old *head) *head {
	h := &head{}
	if old != nil {
		h.Number, h.Pos, h.floor, h.changes, h.snapshots = old.Number, old.Pos, old.floor, old.changes, slices.Clone(old.snapshots)
	}
	if h.Number == 0 {
		t.next.number++
		h.Number = t.next.number
	}
	if w.Seq > w.Expect {
		t.next.pos += w.Seq - w.Expect
		h.Pos = t.next.pos
	}
	h.Seq = w.Seq
	h.Token = w.Token
	h.Bytes = w.Head
	h.counted = t.count(engine.Count{Kind: w.Kind, Schema: w.Schema, Phase: w.Phase, Deleted: w.Deleted}, 1)
	return h
}

func (t *txn) writeSnapshots(w *engine.Write, c *change) {
	if len(w.Drop)+len(w.Snapshots) > 0 && c.snapshots == nil {
		c.snapshots = map[uint64][]byte{}
	}
	changed := false
	for _, seq := range w.Drop {
		if c.head.dropSnapshot(seq) {
			if len(w.Restore) == 0 { // Otherwise the cut removes it.
				c.snapshots[seq] = nil
			}
			changed = true
		}
	}
	for i := range w.Snapshots {
		s := &w.Snapshots[i]
		changed = c.head.addSnapshot(s.Seq) || changed
		c.snapshots[s.Seq] = s.Bytes
		if s.Bytes == nil {
			c.snapshots[s.Seq] = []byte{}
		}
	}
	if changed {
		c.head.changes++
	}
}

// count changes the number of machines that c describes by the amount by. It returns the key under
// which they are counted, in which the phase may be replaced by OtherPhases.
func (t *txn) count(c engine.Count, by int64) engine.Count {
	i := tallyOf(c)
	if !t.counted[i] {
		t.counted[i] = true
		t.tallies[i] = maps.Clone(t.tallies[i])
		if t.tallies[i] == nil {
			t.tallies[i] = tally{}
		}
	}
	some := t.tallies[i]
	if by > 0 {
		c = some.counted(c)
	}
	some[c] += by
	if some[c] <= 0 {
		delete(some, c)
	}
	return c
}

// build returns the transaction's operations, except for the update of the state.
func (t *txn) build() []clientv3.Op {
	ops := slices.Clone(t.ops)
	put := func(key, value string) { ops = append(ops, clientv3.OpPut(t.s.at(key), value)) }
	for _, machine := range t.order {
		c := t.changes[machine]
		ops = append(ops, c.ops...)
		if c.head == nil {
			continue
		}
		number := c.head.Number
		put(headKey+machine, c.head.encode(machine))
		for last, value := range blocks(number, c.events) {
			put(of(eventKey, number, last), value)
		}
		for seq, bytes := range c.snapshots {
			if key := of(snapshotKey, number, seq); bytes == nil {
				ops = append(ops, clientv3.OpDelete(t.s.at(key)))
			} else {
				put(key, seal(key, slices.Clone(bytes)))
			}
		}
	}
	if len(t.span.runs) > 0 {
		t.span.last = t.next.pos
		put(of(spanKey, t.span.last), t.span.encode())
	}
	for last, s := range t.spans {
		put(of(spanKey, last), s.encode())
	}
	for i, changed := range t.counted {
		if changed && !maps.Equal(t.tallies[i], t.s.known.tallies[i]) {
			put(countKey+string(rune(i)), t.tallies[i].encode(i))
		}
	}
	return ops
}

// stored updates the cache after the transaction has committed.
func (t *txn) stored(raw string, next state) {
	k := &t.s.known
	defer t.s.sweepIfDue()
	k.raw = raw
	k.state = next
	k.tallies = t.tallies
	for machine, c := range t.changes {
		if c.head != nil {
			c.head.Bytes = nil // The caller owns this memory.
		}
		k.heads.put(machine, c.head)
	}
}
