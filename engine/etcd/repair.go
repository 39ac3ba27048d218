package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// repair builds, in memory, a replacement for a corrupt head. The new head gets the seq of the
// machine's latest stored event or snapshot. Events and snapshots are stored under the machine's
// number (engine.Head.Number), which is read from the corrupt head. If that number is unreadable
// too, the new head is empty.
func (s *shardEngine) repair(ctx context.Context, damaged *head) (*head, error) {
	h := &head{Head: engine.Head{Number: damaged.Number}, repaired: true}
	if h.Number == 0 {
		return h, nil
	}
	r, err := s.read(ctx,
		s.between(of(eventKey, h.Number), of(eventKey, h.Number+1), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(1)),
		s.between(of(snapshotKey, h.Number), of(snapshotKey, h.Number+1), clientv3.WithKeysOnly()),
		clientv3.OpGet(s.at(stateKey)))
	if err != nil {
		return nil, err
	}
	if h.Pos, err = lastPosition(r.Responses[2]); err != nil {
		return nil, err
	}
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		h.Seq = lastNumber(string(kv.Key))
		if events, err := decodeBlock(h.Number, h.Seq, kv.Value); err == nil {
			h.Pos = events[len(events)-1].pos
		}
	}
	for _, kv := range r.Responses[1].GetResponseRange().Kvs {
		seq := lastNumber(string(kv.Key))
		h.snapshots = append(h.snapshots, seq)
		h.Seq = max(h.Seq, seq)
	}
	return h, nil
}

// repairKnown replaces the corrupt cached heads of the given machines with the result of repair. A
// write that recovers such a machine can then be accepted, and overwrites the corrupt head in etcd.
func (s *shardEngine) repairKnown(ctx context.Context, machines []string) error {
	for _, machine := range machines {
		if h, _ := s.known.heads.get(machine); h != nil && h.Err != nil {
			repaired, err := s.repair(ctx, h)
			if err != nil {
				return err
			}
			s.known.heads.put(machine, repaired)
		}
	}
	return nil
}

// recount rebuilds the stored machine counts from all heads, if state.recount marks them as wrong.
// The caller holds mu.
func (s *shardEngine) recount(ctx context.Context) error {
	for try := 0; s.known.state.recount && try < 5; try++ { // Concurrent writers may keep interfering.
		var all tallies
		for from, more := s.at(headKey), true; more; {
			r, err := s.read(ctx, clientv3.OpGet(from, clientv3.WithRange(s.at(after(headKey))), clientv3.WithLimit(headBatch)))
			if err != nil {
				return err
			}
			kvs := r.Responses[0].GetResponseRange().Kvs
			for _, kv := range kvs {
				from = string(kv.Key) + "\x00"
				if h := decodeHead(string(kv.Key[len(s.at(headKey)):]), kv.Value); h.Err == nil {
					i := tallyOf(h.counted)
					if all[i] == nil {
						all[i] = tally{}
					}
					all[i][h.counted]++
				}
			}
			more = len(kvs) == headBatch
		}
		t := s.newTxn()
		t.next.recount = false
		for i, some := range all {
			t.ops = append(t.ops, clientv3.OpPut(s.at(countKey+string(rune(i))), some.encode(i)))
		}
		t.tallies = all
		if _, err := s.transact(ctx, t); err != nil {
			return err
		}
	}
	return nil
}
