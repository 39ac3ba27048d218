package etcdtest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/liap-tui/savepoint/engine/etcd"
)

func TestSize_FirstMembersDown(t *testing.T) {
	t.Parallel()
	down := func() string { return freeURL().Host }
	e := openNewShard(t, connect(t, down(), down(), single.addr), etcd.Options{})
	size, err := e.Size(t.Context())
	require.NoError(t, err)
	assert.Positive(t, size.FileBytes)
}

// The members take turns, and their files differ in size. Health would mistake that for growth.
func TestSize_OfTheFullestMember(t *testing.T) {
	t.Parallel()
	type reply struct {
		member uint64 // 0 for a failure
		bytes  int64
	}
	var next atomic.Pointer[reply]
	client := clientThrough(t, clientv3.Config{Endpoints: []string{single.addr}}, func(_ context.Context, c unaryCall) error {
		if !strings.HasSuffix(c.method, "/Status") {
			return c.send()
		}
		n := next.Load()
		if n.member == 0 {
			return status.Error(codes.Internal, "no status")
		}
		r := c.reply.(*etcdserverpb.StatusResponse)
		r.Header, r.DbSize = &etcdserverpb.ResponseHeader{MemberId: n.member}, n.bytes
		return nil
	})
	e := openNewShard(t, client, etcd.Options{})
	for _, step := range []struct {
		reply
		want int64
	}{{reply{}, 0}, {reply{1, 100}, 100}, {reply{2, 900}, 900}, {reply{1, 110}, 900}, {reply{}, 900}, {reply{2, 50}, 50}, {reply{1, 110}, 110}} {
		next.Store(&step.reply)
		size, err := e.Size(t.Context())
		require.NoError(t, err)
		assert.Equal(t, step.want, size.FileBytes, "after %+v", step.reply)
	}
}
