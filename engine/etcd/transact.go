package etcd

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/witness"
)

// transact commits t. It returns false if another engine has written since t was built. The cache
// has then been refreshed, it is this engine's turn, and the caller must rebuild t. The caller
// holds mu.
func (s *shardEngine) transact(ctx context.Context, t *txn) (stored bool, err error) {
	// An owner's lease expires without a change of the state. If t were sent and rejected now, a
	// late copy of it could still commit.
	if s.lease == nil && s.owner != "" {
		if same, err := s.compare(ctx); !same {
			return false, err
		}
	}
	for {
		before := s.known.raw
		if stored, err := s.send(ctx, t); stored || err != nil {
			return stored, err
		}
		again, err := s.own(ctx, before)
		if err != nil {
			return false, err
		}
		if !again {
			return false, s.awaitTurn(ctx, t.order)
		}
	}
}

// compare refreshes the cache, and reports whether the shard's state was unchanged. It returns an
// error if the shard has an unexpected owner.
func (s *shardEngine) compare(ctx context.Context) (same bool, err error) {
	before := s.known.raw
	if err := s.refresh(ctx); err != nil {
		return false, nothingStored(err)
	}
	_, err = s.own(ctx, before)
	return err == nil && s.known.raw == before, err
}

// own checks the owner key that was last read, and returns an error if the shard has an unexpected
// owner. before is the encoded state that the engine had cached before that read. If the engine's
// lease has expired but no other process has written since, own takes the shard again and returns
// true.
func (s *shardEngine) own(ctx context.Context, before string) (regained bool, err error) {
	switch {
	case s.owner == s.holder:
		return false, nil
	case s.lease == nil:
		return false, nothingStored(fmt.Errorf("%w: %w: %s", engine.ErrUnavailable, engine.ErrLocked, ownedBy(s.owner)))
	case s.owner != "" || s.known.raw != before:
		s.lease.end()
		return false, errLost
	}
	return true, s.regain(ctx)
}

// expected returns the conditions of every transaction: no other engine has written, and the owner
// is unchanged.
func (s *shardEngine) expected() []clientv3.Cmp {
	is := func(key, value string) clientv3.Cmp {
		if value == "" {
			return clientv3.Compare(clientv3.CreateRevision(s.at(key)), "=", 0)
		}
		return clientv3.Compare(clientv3.Value(s.at(key)), "=", value)
	}
	return []clientv3.Cmp{is(stateKey, s.known.raw), is(ownerKey, s.holder)}
}

// send is like transact, but does not handle a change of owner.
//
// If a response is late, send resends the same transaction. At most one attempt can commit, because
// each requires the previous state and changes it. If the second attempt fails its conditions, send
// calls committed to learn whether the first attempt committed. If the first has not
// committed by then, it never can, because the state has changed.
func (s *shardEngine) send(ctx context.Context, t *txn) (stored bool, err error) {
	if err := s.connected(ctx); err != nil {
		return false, nothingStored(err)
	}
	s.sent++
	n := s.sent
	next := t.next
	next.spans.runs += uint64(len(t.span.runs))
	next.writers = s.known.state.writers
	next = next.by(s.id, n)
	raw := next.encode()
	sent := sending{n, s.known.raw, s.known.written, s.revision.Load()}
	expected, machines := append(s.expected(), t.requires...), t.order
	if s.lease != nil {
		machines = nil // No other engine writes, so the heads will not be needed.
	}
	then := append(t.build(), clientv3.OpPut(s.at(stateKey), raw))
	then = append(then, s.passTurn()...)
	var p pause
	doubt := false
	before := s.witness.Point()
	for {
		r, copied, err := s.checkedTxn(ctx, expected, then, s.stateReads(machines))
		doubt = doubt || copied
		if err == nil && r.Succeeded {
			t.stored(raw, next)
			s.witness.Wrote(before, next.pos)
			s.known.written = r.Header.Revision
			s.turn.queued, s.turn.crowded = false, s.opt.Shared && r.Responses[len(then)-1].GetResponseRange().Count > 0
			return true, nil
		}
		if err == nil {
			if err := s.setKnown(machines, r.Responses); err != nil {
				return false, commitError(doubt, err)
			}
			if !doubt {
				return false, nil
			}
			return s.committed(ctx, sent)
		}
		why := refusal(err)
		if errors.Is(why, engine.ErrDiskFull) { // etcd also returns this for the transaction that fills the quota, which does commit.
			if stored, err := s.has(ctx, sent); stored || err != nil {
				return stored, err
			}
		}
		doubt = doubt || why == nil
		switch {
		case ctx.Err() != nil:
			return false, commitError(doubt, over(ctx))
		case !doubt, why == errClient, why == witness.ErrDiverged:
			return false, commitError(doubt, why)
		case p.wait(ctx) != nil:
			return false, commitError(doubt, over(ctx))
		}
	}
}

// A sending identifies a transaction that was sent.
type sending struct {
	n     uint64
	from  string // the encoded state that it requires
	after int64  // the revision that wrote from
	seen  int64  // a revision that the cluster had reached before it was sent
}

// committed reports whether the engine's latest transaction has committed, given a cache that was
// refreshed after it was sent. If the state no longer lists the engine, committed bisects etcd's
// revision history for the states that followed the required one. It waits for the cluster to
// respond.
func (s *shardEngine) committed(ctx context.Context, sent sending) (bool, error) {
	if s.known.raw == sent.from || !s.known.state.mayHaveForgotten(s.id) {
		return s.known.state.has(s.id, sent.n), nil
	}
	// If it has committed, then at a revision between low and high, or at one that is compacted.
	compacted := false
	for low, high := sent.after, s.known.written; high-low > 1; {
		middle := low + (high-low)/2
		r, err := s.read(ctx, clientv3.OpGet(s.at(stateKey), clientv3.WithRev(middle)))
		switch {
		case errors.Is(err, engine.ErrUnavailable):
			continue
		case errors.Is(err, rpctypes.ErrCompacted):
			low, compacted = middle, middle > sent.seen
			continue
		case err != nil:
			return false, commitError(true, err)
		}
		kvs := r.Responses[0].GetResponseRange().Kvs
		if len(kvs) == 0 || string(kvs[0].Value) == sent.from {
			low, compacted = middle, false
			continue
		}
		then, err := decodeState(string(kvs[0].Value))
		if err != nil {
			return false, commitError(true, err)
		}
		if !then.mayHaveForgotten(s.id) {
			return then.has(s.id, sent.n), nil
		}
		high = middle
	}
	if compacted {
		return false, commitError(true, fmt.Errorf("the response was lost, %d other processes have written since, and the cluster has compacted its revision history", maxWriters))
	}
	return false, nil
}

// has reads the state, and reports whether a transaction, which must be the engine's latest, has
// committed. It waits for the cluster to respond.
func (s *shardEngine) has(ctx context.Context, sent sending) (bool, error) {
	for p := (pause{}); ; {
		err := s.refresh(ctx)
		switch {
		case err == nil:
			return s.committed(ctx, sent)
		case !errors.Is(err, engine.ErrUnavailable):
			return false, commitError(true, err)
		case p.wait(ctx) != nil:
			return false, commitError(true, over(ctx))
		}
	}
}

// commitError wraps why in ErrInDoubt if the transaction may have committed, and otherwise in
// ErrNothingStored.
func commitError(doubt bool, why error) error {
	if doubt {
		return fmt.Errorf("%w: %w", engine.ErrInDoubt, why)
	}
	return nothingStored(why)
}
