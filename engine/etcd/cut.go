package etcd

import (
	"context"
	"maps"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// A cut holds the etcd operations that remove or replace a machine's oldest events, for a write
// that sets TrimTo or Restore.
type cut struct {
	ops   []clientv3.Op
	spans map[uint64]*span // modified spans by last position; shared by all writes of the step
	cost  cost
}

func (c *cut) put(s *shardEngine, key, value string) {
	c.ops = append(c.ops, clientv3.OpPut(s.at(key), value))
	c.cost.add(1, len(key)+len(value)+opBytes)
}

func (s *shardEngine) remove(from, to string) clientv3.Op {
	return clientv3.OpDelete(s.at(from), clientv3.WithRange(s.at(to)))
}

// cut reads the blocks that w trims or restores, and adds the necessary operations to c. old is the
// machine's head before the write. If the blocks change before t commits, t fails its conditions
// and has no effect.
func (t *txn) cut(ctx context.Context, w *engine.Write, old *head, c *cut) error {
	to := w.TrimTo
	if n := len(w.Restore); n > 0 {
		to = w.Restore[n-1].Seq
	}
	number := old.Number
	r, err := t.s.read(ctx, t.s.between(of(eventKey, number), of(eventKey, number, to+1), clientv3.WithKeysOnly(), clientv3.WithLimit(1)),
		t.s.between(of(eventKey, number, to+1), of(eventKey, number+1), clientv3.WithLimit(1)))
	if err != nil {
		return nothingStored(err)
	}
	if kvs := r.Responses[1].GetResponseRange().Kvs; len(kvs) > 0 {
		last := lastNumber(string(kvs[0].Key))
		events, err := decodeBlock(number, last, kvs[0].Value)
		if err == nil && events[0].seq <= to { // A corrupt block is left unchanged.
			c.putBlocks(t.s, number, eventsAfter(events, to))
		}
	}
	there := len(r.Responses[0].GetResponseRange().Kvs) > 0
	if len(w.Restore) == 0 {
		if there {
			c.removeBlocks(t.s, number, 0, to+1)
		}
		return nil
	}
	kept, err := t.s.keptRuns(ctx, w, old)
	if err != nil {
		return nothingStored(err)
	}
	events := make([]event, len(w.Restore))
	for i := range w.Restore {
		o := &w.Restore[i]
		events[i] = event{o.Seq, o.Pos, o.Bytes}
	}
	from := uint64(0)
	for _, run := range append(kept, keptRun{after: to, last: to}) {
		before := events[:len(events)-len(eventsAfter(events, run.after))]
		for last, value := range blocks(number, before) {
			if there { // etcd rejects a put in a deleted range.
				c.removeBlocks(t.s, number, from, last)
			}
			c.put(t.s, of(eventKey, number, last), value)
			from = last + 1
		}
		c.removeBlocks(t.s, number, from, run.after+1)
		from = run.last + 1
		events = eventsAfter(events, run.last)
	}
	c.dropSnapshots(t.s, w, old)
	return c.place(ctx, t, w, number)
}

// dropSnapshots removes the snapshots in w.Drop, with one operation for each run of neighbors.
func (c *cut) dropSnapshots(s *shardEngine, w *engine.Write, old *head) {
	dropped := map[uint64]bool{}
	for _, seq := range old.snapshots {
		dropped[seq] = slices.Contains(w.Drop, seq)
	}
	for i := range w.Snapshots { // etcd rejects a put in a deleted range.
		dropped[w.Snapshots[i].Seq] = false
	}
	seqs := slices.Sorted(maps.Keys(dropped))
	for i := 0; i < len(seqs); i++ {
		if from := seqs[i]; dropped[from] {
			for i+1 < len(seqs) && dropped[seqs[i+1]] {
				i++
			}
			c.ops = append(c.ops, s.remove(of(snapshotKey, old.Number, from), of(snapshotKey, old.Number, seqs[i]+1)))
			c.cost.add(1, 2*opBytes)
		}
	}
}

// removeBlocks removes the blocks whose last seq is in [from, to).
func (c *cut) removeBlocks(s *shardEngine, number, from, to uint64) {
	if from < to {
		c.ops = append(c.ops, s.remove(of(eventKey, number, from), of(eventKey, number, to)))
		c.cost.add(1, 2*opBytes)
	}
}

func (c *cut) putBlocks(s *shardEngine, number uint64, events []event) {
	for last, value := range blocks(number, events) {
		c.put(s, of(eventKey, number, last), value)
	}
}

// eventsAfter returns the events whose seq is greater than seq.
func eventsAfter(events []event, seq uint64) []event {
	for len(events) > 0 && events[0].seq <= seq {
		events = events[1:]
	}
	return events
}

// place makes the events in w.Restore visible to Feed and Query again. It adds each event to the
// span that covers its position, unless the span still lists it.
func (c *cut) place(ctx context.Context, t *txn, w *engine.Write, number uint64) error {
	events := changedEvents(w)
	stored, err := t.s.spansOf(ctx, events)
	if err != nil {
		return nothingStored(err)
	}
	for i := range events {
		o := &events[i]
		sp := c.spanOf(t, o.Pos, stored[o.Pos])
		if sp.damage == nil && !sp.has(number, o.Seq, o.Pos) {
			changed := *sp // Modify a copy, because t may be committed without this step.
			changed.runs = slices.Clone(sp.runs)
			changed.add(w.Machine, number, o.Seq, o.Pos, o.Terms.Time)
			c.spans[sp.last] = &changed
		}
	}
	for _, sp := range c.spans {
		c.cost.add(1, len(sp.encode())+opBytes)
	}
	return nil
}

// spansOf looks up the spans for the given events. It maps each event's position to the first span
// that ends at or after that position. It first searches a narrow range of keys, which nearly
// always suffices. A wide range is slow, because etcd counts every key in a range even if it
// returns only one.
func (s *shardEngine) spansOf(ctx context.Context, events []engine.StoredEvent) (map[uint64]*span, error) {
	found := map[uint64]*span{}
	for _, width := range []uint64{spanWindow, engine.MaxSeq} {
		var ops []clientv3.Op
		var positions []uint64
		for i := range events {
			if pos := events[i].Pos; found[pos] == nil {
				positions = append(positions, pos)
				ops = append(ops, s.between(of(spanKey, pos), of(spanKey, pos+width), clientv3.WithLimit(1)))
			}
		}
		for len(ops) > 0 {
			n := min(len(ops), s.opt.MaxTxnOps)
			r, err := s.read(ctx, ops[:n]...)
			if err != nil {
				return nil, err
			}
			for i, pos := range positions[:n] {
				for _, sp := range decodeSpans(r.Responses[i]) {
					found[pos] = sp
				}
			}
			ops, positions = ops[n:], positions[n:]
		}
	}
	return found, nil
}

// spanOf returns the span that covers pos. It first tries the spans that c or t has already
// modified, and then the argument stored, which was read from etcd. If none of these covers pos, it
// returns a new span.
func (c *cut) spanOf(t *txn, pos uint64, stored *span) *span {
	for _, spans := range []map[uint64]*span{c.spans, t.spans} {
		for _, sp := range spans {
			if sp.first <= pos && pos <= sp.last {
				return sp
			}
		}
	}
	if stored != nil && stored.first <= pos {
		return stored
	}
	return &span{first: pos, last: pos}
}
