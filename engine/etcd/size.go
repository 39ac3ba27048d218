package etcd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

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

// Size implements engine.Engine. FileBytes, FileFree and the disk figures describe the fullest
// member that has responded recently, and include everything that the cluster holds. The size of
// the disk is the member's quota. These figures are 0 if no member has revealed them.
func (s *shardEngine) Size(ctx context.Context) (size engine.Size, err error) {
	counts, err := s.Counts(ctx)
	if err != nil {
		return size, err
	}
	for i := range counts {
		size.Machines += counts[i].Machines
	}
	status := s.status(ctx)
	if status == nil { // Counts has shown that the cluster responds.
		return size, nil
	}
	size.FileBytes, size.FileFree = status.DbSize, max(0, status.DbSize-status.DbSizeInUse)
	if quota := cmp.Or(status.DbSizeQuota, s.opt.QuotaBackendBytes); quota > 0 {
		size.DiskBytes, size.DiskFree = quota, max(0, quota-status.DbSize)
	}
	return size, nil
}

const (
	statusTimeout = time.Second     // for a request, which a probe may be waiting for
	statusAge     = 5 * time.Minute // after which the fullest member's status is outdated
)

// fullestMember holds the status of the member with the largest file. The members take turns to
// respond, and DB.Health would mistake the differences between them for growth.
type fullestMember struct {
	mu     sync.Mutex
	status *etcdserverpb.StatusResponse // nil before the first response
	at     time.Time

	// denied is when a member last refused, as some releases of etcd do for users other than root.
	// The client logs each refusal, so a cluster without a status is asked less often.
	denied time.Time
}

// status asks any member for its status. It returns the fullest member's status, or nil.
func (s *shardEngine) status(ctx context.Context) *etcdserverpb.StatusResponse {
	f := &s.fullest
	f.mu.Lock()
	denied := f.status == nil && time.Since(f.denied) < time.Minute
	f.mu.Unlock()
	if denied || s.client.ActiveConnection() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, min(statusTimeout, s.opt.Timeout))
	defer cancel()
	members := etcdserverpb.NewMaintenanceClient(s.client.ActiveConnection())
	r, _, err := request(ctx, s, &s.reads, func(ctx context.Context) (*etcdserverpb.StatusResponse, error) {
		return members.Status(ctx, &etcdserverpb.StatusRequest{}, grpc.WaitForReady(true))
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		if errors.Is(refusal(err), fs.ErrPermission) {
			f.denied = time.Now()
		}
		if time.Since(f.at) > statusAge {
			f.status = nil
		}
		return f.status
	}
	sameMember := r.GetHeader().GetMemberId() == f.status.GetHeader().GetMemberId()
	if sameMember || r.DbSize >= f.status.GetDbSize() || time.Since(f.at) > statusAge {
		f.status = r
		f.at = time.Now()
	}
	return f.status
}
