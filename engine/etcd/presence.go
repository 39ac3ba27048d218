package etcd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// Each engine with Options.Shared shows its presence with a key that is attached to an etcd lease.
// No process becomes the shard's owner while such a key exists. Writes do not depend on the key.

// Shared reports whether other processes may write to the shard while this engine is open.
func (s *shardEngine) Shared() bool { return s.lease == nil }

// announce stores the engine's presence key, unless the shard has an owner.
func (s *shardEngine) announce(ctx context.Context) error {
	g, err := s.grant(ctx)
	if err != nil {
		return err
	}
	key := of(presenceKey, s.id)
	within, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	r, _, err := s.checkedTxn(within, []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(s.at(ownerKey)), "=", 0)},
		[]clientv3.Op{clientv3.OpPut(s.at(key), seal(key, nil), clientv3.WithLease(g.id))}, nil)
	if err == nil && r.Succeeded {
		s.presence = g.id
	}
	return err
}

// stayPresent renews the presence key, and restores it if it has expired or could not be stored.
// When ctx is done, it removes the key.
func (s *shardEngine) stayPresent(ctx context.Context) {
	every := s.opt.Lease / 4
	for {
		select {
		case <-ctx.Done():
			s.withdraw()
			return
		case <-time.After(every):
		}
		if _, err := s.keepAlive(ctx, s.presence); errors.Is(err, rpctypes.ErrLeaseNotFound) {
			_ = s.announce(ctx) // The next round tries again.
		}
	}
}

// withdraw removes the presence key. If that fails, the key expires.
func (s *shardEngine) withdraw() {
	if s.presence != clientv3.NoLease {
		ctx, cancel := context.WithTimeout(context.Background(), min(closeTime, s.opt.Timeout))
		defer cancel()
		s.revoke(ctx, s.presence)
	}
}

// nonePresent is the condition that no engine has the shard open with Options.Shared.
func (s *shardEngine) nonePresent() clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(s.at(presenceKey)), "=", 0).WithPrefix()
}

// checkAlone returns an error that matches engine.ErrLocked if another engine has the shard open
// with Options.Shared. remedy ends the error's text.
func (s *shardEngine) checkAlone(ctx context.Context, remedy string) error {
	r, err := s.read(ctx, s.allOf(presenceKey, clientv3.WithKeysOnly(), clientv3.WithLimit(2)))
	if err != nil {
		return err
	}
	for _, kv := range r.Responses[0].GetResponseRange().Kvs {
		if lastNumber(string(kv.Key)) != s.id {
			return fmt.Errorf("%w: other processes have the shard open with Options.Shared (one that has died counts until its Options.Lease expires): %s", engine.ErrLocked, remedy)
		}
	}
	return nil
}
