package etcd

import (
	"context"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// known is what an engine has cached about its shard. The cache is valid as long as raw equals the
// value of the state key in etcd. Every transaction has that equality as a condition, so the engine
// can build a transaction from the cache without reading first.
type known struct {
	raw     string // the encoded state; "" if the shard does not exist
	written int64  // the revision that wrote raw
	state   state
	tallies tallies
	heads   heads
}

// heads caches the heads of recently used machines, without their Bytes. A nil head means that the
// machine does not exist.
type heads struct{ young, old map[string]*head }

// maxYoung is the number of recent heads that the cache is guaranteed to retain. It exceeds the
// number of machines in a group.
const maxYoung = 1 << 15

func (c *heads) get(machine string) (h *head, found bool) {
	h, found = c.young[machine]
	if found {
		return h, true
	}
	h, found = c.old[machine]
	if found {
		c.put(machine, h)
	}
	return h, found
}

func (c *heads) put(machine string, h *head) {
	if c.young == nil || len(c.young) >= maxYoung {
		c.young, c.old = map[string]*head{}, c.young
	}
	c.young[machine] = h
}

// stateReads returns the operations that read the state key, the owner key, the machine counts and
// the heads of the given machines. Pass their responses to setKnown.
func (s *shardEngine) stateReads(machines []string) []clientv3.Op {
	ops := append(make([]clientv3.Op, 0, 3+len(machines)), clientv3.OpGet(s.at(stateKey)), clientv3.OpGet(s.at(ownerKey)), s.allOf(countKey))
	for _, machine := range machines {
		ops = append(ops, clientv3.OpGet(s.at(headKey+machine)))
	}
	return ops
}

// setKnown updates the cache from the responses to stateReads, which are all from one revision. The
// caller holds mu.
func (s *shardEngine) setKnown(machines []string, responses []*etcdserverpb.ResponseOp) error {
	value := func(i int) []byte {
		if kvs := responses[i].GetResponseRange().Kvs; len(kvs) > 0 {
			return kvs[0].Value
		}
		return nil
	}
	s.owner, s.ownerLease = string(value(1)), 0
	if s.owner != "" {
		s.ownerLease = responses[1].GetResponseRange().Kvs[0].Lease
	}
	if raw := string(value(0)); raw != s.known.raw || raw == "" {
		fresh := known{raw: raw}
		if raw != "" {
			var err error
			if fresh.state, err = decodeState(raw); err != nil {
				return err
			}
		}
		var err error
		if fresh.tallies, err = decodeTallies(responses[2]); err != nil {
			fresh.tallies, fresh.state.recount = tallies{}, true
		}
		s.known = fresh
	}
	for _, kv := range responses[0].GetResponseRange().Kvs {
		s.known.written = kv.ModRevision
	}
	for i, machine := range machines {
		var h *head
		if v := value(3 + i); v != nil {
			h = decodeHead(machine, v)
			h.Bytes = nil
		}
		s.known.heads.put(machine, h)
	}
	return nil
}

// learn is like setKnown, but is for a read that precedes a write. If the engine owns the shard,
// learn also checks that it still does. The write itself could not detect that another process has
// owned the shard in the meantime, because its conditions use the state that was just cached.
func (s *shardEngine) learn(ctx context.Context, machines []string, responses []*etcdserverpb.ResponseOp) error {
	before := s.known.raw
	if err := s.setKnown(machines, responses); err != nil || s.lease == nil {
		return err
	}
	_, err := s.own(ctx, before)
	return err
}

// look makes sure that the heads of the given machines are in the cache, by reading the missing
// ones from etcd.
func (s *shardEngine) look(ctx context.Context, machines []string) error {
	for try, again := 0, true; again; try++ {
		if try > 1 { // Other engines keep invalidating the cache.
			if err := s.awaitTurn(ctx, machines); err != nil {
				return err
			}
		}
		raw := s.known.raw
		var missing []string
		seen := map[string]bool{}
		for _, machine := range machines {
			if h, found := s.known.heads.get(machine); (!found || (h != nil && h.Err != nil)) && !seen[machine] && len(machine) <= maxKey {
				seen[machine] = true
				missing = append(missing, machine)
			}
		}
		again = false
		for len(missing) > 0 && !again {
			some := missing[:min(len(missing), s.opt.MaxTxnOps-3)]
			r, err := s.read(ctx, s.stateReads(some)...)
			if err != nil {
				return err
			}
			if err := s.learn(ctx, some, r.Responses); err != nil {
				return err
			}
			if err := s.repairKnown(ctx, some); err != nil {
				return err
			}
			missing = missing[len(some):]
			again = s.known.raw != raw // The heads cached earlier are stale.
		}
	}
	return nil
}

// refresh reads the state key, the owner key and the machine counts, and updates the cache.
func (s *shardEngine) refresh(ctx context.Context) error {
	r, err := s.read(ctx, s.stateReads(nil)...)
	if err != nil {
		return err
	}
	return s.setKnown(nil, r.Responses)
}
