package etcdtest

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/liap-tui/savepoint/engine"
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

// One member refuses Status once, as during a rolling upgrade. The others still reveal the size.
func TestSize_AfterOneRefusal(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	client := clientThrough(t, clientv3.Config{Endpoints: []string{single.addr}}, func(_ context.Context, c unaryCall) error {
		if strings.HasSuffix(c.method, "/Status") && asked.Add(1) == 2 {
			return rpctypes.ErrGRPCPermissionDenied
		}
		return c.send()
	})
	e := openNewShard(t, client, etcd.Options{})
	var size engine.Size
	for range 5 {
		size, _ = e.Size(t.Context())
	}
	assert.Positive(t, size.DiskBytes)
}

// The client of an embedded server has no connection. It can read, and gets no member's size.
func TestSize_InProcessClient(t *testing.T) {
	opt := etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
	writer, err := etcd.Open(t.Context(), connect(t, single.addr), opt)
	require.NoError(t, err)
	defer writer.Close()
	client := v3client.New(single.Server)
	defer client.Close()
	_, err = etcd.Open(t.Context(), client, opt)
	require.ErrorContains(t, err, "clientv3.New")
	opt.ReadOnly = true
	e, err := etcd.Open(t.Context(), client, opt)
	require.NoError(t, err)
	defer e.Close()
	size, err := e.Size(t.Context())
	require.NoError(t, err)
	assert.Zero(t, size.FileBytes)
}
