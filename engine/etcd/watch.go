package etcd

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// refusedWatches counts the watches of this process that etcd has refused. A client's watches share
// a stream if their contexts have the same metadata. That stream keeps the token that it was opened
// with, and etcd refuses new watches on it once the token is no longer valid.
var refusedWatches atomic.Uint64

// watchPrefix calls fn with the responses of a watch until that ends, as it does if its member loses
// the leader. After a refusal, the next watch gets a new stream.
func (s *shardEngine) watchPrefix(ctx context.Context, prefix string, option clientv3.OpOption, fn func(*clientv3.WatchResponse)) {
	stream := strconv.FormatUint(refusedWatches.Load(), 10)
	ctx = metadata.AppendToOutgoingContext(clientv3.WithRequireLeader(ctx), "savepoint-stream", stream)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for r := range s.client.Watch(ctx, prefix, clientv3.WithPrefix(), option) {
		if err := r.Err(); err != nil {
			if !errors.Is(err, rpctypes.ErrNoLeader) && !errors.Is(err, rpctypes.ErrCompacted) {
				refusedWatches.Add(1)
			}
			return
		}
		fn(&r)
	}
}
