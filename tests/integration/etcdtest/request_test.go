package etcdtest

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// A unaryCall is a request on its way to the cluster. Calling send fills in reply.
type unaryCall struct {
	method         string
	request, reply any
	send           func() error
}

// clientThrough returns a client that passes its unary calls to fn.
func clientThrough(t *testing.T, config clientv3.Config, fn func(context.Context, unaryCall) error) *clientv3.Client {
	config.Logger = zap.NewNop()
	config.DialOptions = append(config.DialOptions, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return fn(ctx, unaryCall{method, request, reply, func() error { return invoke(ctx, method, request, reply, cc, opts...) }})
		}))
	client, err := clientv3.New(config)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func openNewShard(t *testing.T, client *clientv3.Client, opt etcd.Options) engine.Engine {
	opt.Shard = fmt.Sprint("shard ", shards.Add(1))
	e, err := etcd.Open(t.Context(), client, opt)
	require.NoError(t, err)
	t.Cleanup(func() { e.Close() })
	return e
}

// Every third request gets no response, and half of those are executed. Each write is stored once,
// through the application's wrapper of the client.
func TestRequest_SilentMember(t *testing.T) {
	t.Parallel()
	for _, shared := range []bool{false, true} {
		var calls atomic.Int64
		client := clientThrough(t, clientv3.Config{Endpoints: []string{single.addr}}, func(ctx context.Context, c unaryCall) error {
			n := calls.Add(1)
			if n%3 != 0 {
				return c.send()
			} else if n%2 == 0 {
				_ = c.send()
			}
			<-ctx.Done()
			return ctx.Err()
		})
		client.KV = namespace.NewKV(client.KV, "tenant/")
		e := openNewShard(t, client, etcd.Options{Shared: shared})
		for seq := range uint64(40) {
			require.NoError(t, store(t.Context(), e, "a", seq))
		}
		h, err := e.Load(t.Context(), "a", engine.LoadRange{}, nil)
		require.NoError(t, err)
		require.Equal(t, [2]uint64{40, 40}, [2]uint64{h.Seq, h.Pos})
	}
}

func TestRequest_StaleReplies(t *testing.T) {
	t.Parallel()
	var stale, revision atomic.Int64
	client := clientThrough(t, clientv3.Config{Endpoints: []string{single.addr}}, func(_ context.Context, c unaryCall) error {
		txn, ok := c.request.(*etcdserverpb.TxnRequest)
		if !ok || stale.Add(-1) < 0 {
			return c.send()
		}
		for _, op := range txn.Success {
			op.GetRequestRange().Revision = revision.Load()
		}
		err := c.send()
		if err == nil {
			c.reply.(*etcdserverpb.TxnResponse).Header.Revision = revision.Load()
		}
		return err
	})
	e := openNewShard(t, client, etcd.Options{Shared: true})
	for seq := range uint64(3) {
		r, err := client.Get(t.Context(), "any")
		require.NoError(t, err)
		require.NoError(t, store(t.Context(), e, "a", seq))
		revision.Store(r.Header.Revision)
		stale.Store(int64(seq) + 1) // Several in a row are not mistaken for a restore.
		h, err := e.Load(t.Context(), "a", engine.LoadRange{}, nil)
		require.NoError(t, err)
		require.Equal(t, seq+1, h.Seq)
		require.Negative(t, stale.Load())
	}
}

func TestRequest_ReconnectsDespiteBackoff(t *testing.T) {
	t.Parallel()
	link := newProxy(t, single.addr)
	patient := grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Hour, MaxDelay: time.Hour, Multiplier: 1}})
	client := clientThrough(t, clientv3.Config{Endpoints: []string{link.Addr().String()}, DialOptions: []grpc.DialOption{patient}},
		func(_ context.Context, c unaryCall) error { return c.send() })
	e := openNewShard(t, client, etcd.Options{Shared: true, Timeout: 10 * time.Second})
	link.separate(true)
	require.Eventually(t, func() bool {
		return client.ActiveConnection().GetState() == connectivity.TransientFailure
	}, time.Minute, time.Millisecond)
	link.separate(false)
	require.NoError(t, store(t.Context(), e, "a", 0))
}

// Renewals need no login, even if every other one gets no response.
func TestRequest_RenewalsDoNotLogIn(t *testing.T) {
	t.Parallel()
	var logins, renewals atomic.Int64
	client := clientThrough(t, startWithTokens(t), func(ctx context.Context, c unaryCall) error {
		if strings.HasSuffix(c.method, "/Authenticate") {
			logins.Add(1)
		} else if strings.HasSuffix(c.method, "/LeaseKeepAlive") && renewals.Add(1)%2 == 1 {
			<-ctx.Done()
			return ctx.Err()
		}
		return c.send()
	})
	e := openNewShard(t, client, etcd.Options{Lease: 2 * time.Second})
	before := logins.Load()
	require.Eventually(t, func() bool {
		return (renewals.Load() > 10 && e.(engine.Owner).Held() == nil) || logins.Load() > before
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, before, logins.Load())
}
