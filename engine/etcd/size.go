package etcd

import (
	"cmp"
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// Counts implements engine.Engine.
func (s *shardEngine) Counts(ctx context.Context) ([]engine.Count, error) {
	within, end, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	r, err := s.read(within, s.allOf(countKey))
	if err != nil {
		return nil, err
	}
	all, err := decodeTallies(r.Responses[0])
	if err != nil {
		return nil, err
	}
	return all.list(), nil
}

// Size implements engine.Engine. FileBytes, FileFree and the disk figures describe one member, and
// include everything that the cluster holds. The size of the disk is the member's quota.
func (s *shardEngine) Size(ctx context.Context) (size engine.Size, err error) {
	counts, err := s.Counts(ctx)
	if err != nil {
		return size, err
	}
	for i := range counts {
		size.Machines += counts[i].Machines
	}
	status, err := s.status(ctx)
	if err != nil {
		return size, err
	}
	size.FileBytes, size.FileFree = status.DbSize, max(0, status.DbSize-status.DbSizeInUse)
	if quota := cmp.Or(status.DbSizeQuota, s.opt.QuotaBackendBytes); quota > 0 {
		size.DiskBytes, size.DiskFree = quota, max(0, quota-status.DbSize)
	}
	return size, nil
}

// status returns the status of the first member that responds.
func (s *shardEngine) status(ctx context.Context) (r *clientv3.StatusResponse, err error) {
	limited, cancel := context.WithTimeout(ctx, s.opt.Timeout)
	defer cancel()
	for _, endpoint := range s.client.Endpoints() {
		within, cancel := context.WithTimeout(limited, min(answerTime, s.opt.Timeout/2))
		r, err = s.client.Status(within, endpoint)
		cancel()
		if err == nil || ctx.Err() != nil {
			return r, err
		}
	}
	return nil, fmt.Errorf("%w: no cluster member is responding: %w", engine.ErrUnavailable, err)
}
