package etcd

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// A mutex is a lock that a caller can stop waiting for. Its capacity is 1.
type mutex chan struct{}

func (m mutex) Lock()   { m <- struct{}{} }
func (m mutex) Unlock() { <-m }

// lock acquires mu for a call. A sweep or a lease renewal can hold mu throughout an outage, so the
// wait counts toward Options.Timeout.
func (s *shardEngine) lock(ctx context.Context) error {
	select {
	case s.mu <- struct{}{}:
		return nil
	default:
	}
	limited, cancel := context.WithTimeout(ctx, s.opt.Timeout)
	defer cancel()
	select {
	case s.mu <- struct{}{}:
		return nil
	case <-ctx.Done():
		return over(ctx)
	case <-time.After(s.opt.Timeout / 20): // An ordinary wait costs no round trip.
	}
	// If the cluster is unreachable, find that out now instead of waiting again with the lock.
	_, _ = s.read(limited, clientv3.OpGet(s.at(ownerKey), clientv3.WithKeysOnly()))
	if limited.Err() == nil {
		select {
		case s.mu <- struct{}{}:
			return nil
		case <-limited.Done():
		}
	}
	if ctx.Err() != nil {
		return over(ctx)
	}
	return fmt.Errorf("%w: the cluster has not responded to an earlier write for %v", engine.ErrUnavailable, s.opt.Timeout)
}
