package etcd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// A lease is the exclusive right to write to the shard. The owner key is attached to an etcd lease,
// and every transaction checks that key, so writes are safe whatever this process's clock shows.
// Reads do depend on the clock. They are served from memory, which is current only until the lease
// expires and another process can write.
type lease struct {
	value  string // the value of the owner key
	began  time.Time
	id     atomic.Int64
	length atomic.Int64 // in nanoseconds, as granted by the cluster
	last   atomic.Int64 // when the latest renewal was sent, in nanoseconds after began
	lost   chan struct{}
	once   sync.Once
}

// errLost is the error for the writes of a former owner.
var errLost = nothingStored(fmt.Errorf("%w: %w", engine.ErrStopped, engine.ErrLost))

func newLease(id uint64, addr string) *lease {
	value := seal(ownerKey, append(binary.BigEndian.AppendUint64(nil, id), addr...))
	return &lease{value: value, began: time.Now(), lost: make(chan struct{})}
}

// addrOf extracts the address from the value of an owner key.
func addrOf(owner string) (string, error) {
	body, err := unseal(ownerKey, []byte(owner))
	if err == nil && len(body) < 8 {
		err = errForm
	}
	if err != nil {
		return "", fmt.Errorf("%w: cannot decode the etcd key that names the shard's owner: %w", engine.ErrCorrupt, err)
	}
	return string(body[8:]), nil
}

func ownedBy(owner string) string {
	addr, err := addrOf(owner)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("the shard is owned by process %x at %q", owner[:8], addr)
}

// grant is a lease granted by the cluster.
type grant struct {
	id     clientv3.LeaseID
	length time.Duration
	sent   time.Time // when it was requested
}

func (s *shardEngine) grant(ctx context.Context) (grant, error) {
	g := grant{sent: time.Now()}
	within, cancel := context.WithTimeout(ctx, min(answerTime, s.opt.Timeout))
	defer cancel()
	r, _, err := request(within, s, &s.writes, func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return s.client.Grant(ctx, int64(s.opt.Lease/time.Second)) // The lease of another copy expires unused.
	})
	if err != nil {
		return g, err
	}
	g.id, g.length = r.ID, time.Duration(r.TTL)*time.Second
	return g, nil
}

// use records that the owner key is now attached to the etcd lease g.
func (l *lease) use(g grant) {
	l.id.Store(int64(g.id))
	l.length.Store(int64(g.length))
	l.renewed(g.sent)
}

func (l *lease) renewed(sent time.Time) { l.last.Store(int64(sent.Sub(l.began))) }

// age returns the time since the latest successful renewal was sent.
func (l *lease) age() time.Duration { return time.Since(l.began) - time.Duration(l.last.Load()) }

func (l *lease) end() { l.once.Do(func() { close(l.lost) }) }

func (l *lease) isLost() bool {
	select {
	case <-l.lost:
		return true
	default:
		return false
	}
}

// held implements the Held method of engine.Owner. It returns an error if the shard is lost, or if
// the lease has not been renewed for three quarters of its duration.
func (l *lease) held() error {
	if l.isLost() {
		return engine.ErrLost
	}
	if age := l.age(); age > time.Duration(l.length.Load())*3/4 {
		return fmt.Errorf("%w: the cluster has not renewed the lease for %v, so this process may no longer own the shard", engine.ErrUnavailable, age.Round(time.Millisecond))
	}
	return nil
}

// renewalPause is the least time between two attempts to renew a lease.
const renewalPause = 200 * time.Millisecond

// keep renews the lease until ctx is done or the shard is lost.
func (s *shardEngine) keep(ctx context.Context) {
	l := s.lease
	for {
		timer := time.NewTimer(max(time.Duration(l.length.Load())/4-l.age(), renewalPause))
		select {
		case <-ctx.Done():
		case <-l.lost:
		case <-timer.C:
		}
		timer.Stop()
		if ctx.Err() != nil || l.isLost() {
			return
		}
		s.renew(ctx)
	}
}

// renew tries to renew the lease. If the lease has already expired, it tries to regain the shard.
// Other errors are ignored, because keep calls renew again.
func (s *shardEngine) renew(ctx context.Context) {
	id := s.lease.id.Load()
	sent, err := s.keepAlive(ctx, clientv3.LeaseID(id))
	if err == nil {
		s.lease.renewed(sent)
	}
	if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease.id.Load() == id { // No write has regained the shard in the meantime.
		_ = s.regain(ctx)
	}
}

// regain reacquires ownership after the lease has expired, provided that no other process has
// written to or owned the shard since, or has it open with Options.Shared. The caller holds mu.
func (s *shardEngine) regain(ctx context.Context) error {
	g, err := s.grant(ctx)
	if err != nil {
		return nothingStored(fmt.Errorf("%w: this process's lease on the shard has expired and could not be reacquired: %w", engine.ErrUnavailable, err))
	}
	s.holder = ""
	stored, err := s.send(ctx, s.taking(g))
	s.holder = s.lease.value
	switch {
	case stored:
		s.lease.use(g)
	case err != nil:
	case s.owner == s.holder: // An earlier attempt succeeded, but its response was lost.
		s.lease.id.Store(s.ownerLease)
	default:
		s.lease.end()
		return errLost
	}
	return err
}

// taking returns a transaction that makes this engine the shard's owner, by writing the owner key
// and attaching it to the etcd lease g.
func (s *shardEngine) taking(g grant) *txn {
	t := s.newTxn()
	t.requires = append(t.requires, s.nonePresent())
	t.ops = append(t.ops, clientv3.OpPut(s.at(ownerKey), s.lease.value, clientv3.WithLease(g.id)))
	return t
}
