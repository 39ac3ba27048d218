package etcdtest

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy"
	"google.golang.org/grpc"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// etcd's gRPC proxy cancels a renewal that is sent as a unary call, and the client would repeat
// that call a hundred times.
func TestGRPCProxy_Renewals(t *testing.T) {
	t.Parallel()
	behind, server := connect(t, single.addr), grpc.NewServer()
	kv, _ := grpcproxy.NewKvProxy(behind)
	leases, _ := grpcproxy.NewLeaseProxy(behind.Ctx(), behind)
	etcdserverpb.RegisterKVServer(server, kv)
	etcdserverpb.RegisterLeaseServer(server, leases)
	etcdserverpb.RegisterAuthServer(server, grpcproxy.NewAuthProxy(behind))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go server.Serve(l)
	t.Cleanup(server.Stop)

	for user, most := range map[string]int64{"": 0, "game": 20} {
		t.Run("user="+user, func(t *testing.T) {
			t.Parallel()
			var calls atomic.Int64
			config := clientv3.Config{Endpoints: []string{l.Addr().String()}, Username: user, Password: user}
			e := openNewShard(t, clientThrough(t, config, func(_ context.Context, c unaryCall) error {
				if strings.HasSuffix(c.method, "/LeaseKeepAlive") {
					calls.Add(1)
				}
				return c.send()
			}), etcd.Options{Lease: 2 * time.Second})
			time.Sleep(1600 * time.Millisecond) // Held now depends on a renewal.
			require.Eventually(t, func() bool { return e.(engine.Owner).Held() == nil }, time.Minute, 10*time.Millisecond)
			require.LessOrEqual(t, calls.Load(), most)
		})
	}
}
