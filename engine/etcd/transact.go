package etcd

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// transact commits t. It returns false if another engine has written since t was built. The cache
// has then been refreshed, and the caller must rebuild t. The caller holds mu.
func (s *store) transact(ctx context.Context, t *txn) (stored bool, err error) {
	for {
		before := s.known.raw
		if stored, err := s.send(ctx, t); stored || err != nil {
			return stored, err
		}
		if again, err := s.own(ctx, before); !again || err != nil {
			return false, err
		}
	}
}

// compare refreshes the cache, and reports whether the shard's state was unchanged. It returns an
// error if the shard has an unexpected owner.
func (s *store) compare(ctx context.Context) (same bool, err error) {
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
func (s *store) own(ctx context.Context, before string) (regained bool, err error) {
	switch {
	case s.owner == s.holder:
		return false, nil
	case s.lease == nil:
		return false, nothingStored(fmt.Errorf("%w: %s", engine.ErrLocked, ownedBy(s.owner)))
	case s.owner != "" || s.known.raw != before:
		s.lease.end()
		return false, nothingStored(engine.ErrLost)
	}
	return true, s.regain(ctx)
}

// expected returns the conditions of every transaction: no other engine has written, and the owner
// is unchanged.
func (s *store) expected() []clientv3.Cmp {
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
// If a response is lost, send resends the same transaction. At most one attempt can commit, because
// each requires the previous state and changes it. If the second attempt fails its conditions, send
// looks at state.writers to learn whether the first attempt committed. If the first has not
// committed by then, it never can, because the state has changed.
func (s *store) send(ctx context.Context, t *txn) (stored bool, err error) {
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
	expected, machines := s.expected(), t.order
	if s.lease != nil {
		machines = nil // No other engine writes, so the heads will not be needed.
	}
	then := append(t.build(), clientv3.OpPut(s.at(stateKey), raw))
	var p pause
	doubt := false
	for try := 0; ; try++ {
		r, err := s.attempt(ctx, try, expected, then, s.stateReads(machines))
		if err == nil && r.Succeeded {
			t.stored(raw, next)
			return true, nil
		}
		if err == nil {
			if err := s.setKnown(machines, r.Responses); err != nil {
				return false, unsettled(doubt, err)
			}
			return doubt && s.known.state.has(s.id, n), nil
		}
		why := refusal(err)
		if errors.Is(why, engine.ErrDiskFull) { // etcd also returns this for the transaction that fills the quota, which does commit.
			if stored, err := s.has(ctx, n); stored || err != nil {
				return stored, err
			}
		}
		doubt = doubt || why == nil
		switch {
		case ctx.Err() != nil:
			return false, unsettled(doubt, over(ctx))
		case !doubt, why == errClient:
			return false, unsettled(doubt, why)
		case p.wait(ctx) != nil:
			return false, unsettled(doubt, over(ctx))
		}
	}
}

// has reads the state, and reports whether transaction n, which must be the engine's latest, has
// committed. It waits for the cluster to respond.
func (s *store) has(ctx context.Context, n uint64) (bool, error) {
	for p := (pause{}); ; {
		err := s.refresh(ctx)
		switch {
		case err == nil:
			return s.known.state.has(s.id, n), nil
		case !errors.Is(err, engine.ErrUnavailable):
			return false, unsettled(true, err)
		case p.wait(ctx) != nil:
			return false, unsettled(true, over(ctx))
		}
	}
}

// unsettled wraps why in ErrInDoubt if the transaction may have committed, and otherwise in
// ErrNothingStored.
func unsettled(doubt bool, why error) error {
	if doubt {
		return fmt.Errorf("%w: %w", engine.ErrInDoubt, why)
	}
	return nothingStored(why)
}
