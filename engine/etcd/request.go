package etcd

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/liap-tui/savepoint/engine/etcd/internal/hedge"
)

var errClient = errors.New("the etcd client is closed: close the engine before its client")

// request calls send, and calls it again while it has no response. doubt is as for hedge.Do.
func request[T any](ctx context.Context, s *shardEngine, h *hedge.Hedger, send func(context.Context) (T, error)) (_ T, doubt bool, _ error) {
	if s.client.Ctx().Err() != nil {
		return *new(T), false, errClient
	}
	return hedge.Do(ctx, h, hedge.Request[T]{Send: send, Refused: func(err error) bool { return refusal(err) != nil }, Late: s.reconnect})
}

// memberSilent reports whether a member has recently failed to respond. A watch may be connected to
// that member, so its user should poll.
func (s *shardEngine) memberSilent() bool { return s.reads.Alert() || s.writes.Alert() }

// reconnectEvery is the least time between two calls of reconnect that have an effect.
const reconnectEvery = 400 * time.Millisecond

// reconnect makes a client without a connection try again now. gRPC would wait ever longer during
// an outage, up to two minutes. A connected client is left alone, because it may be updating its
// endpoints, and gRPC does not synchronize that with ResetConnectBackoff.
func (s *shardEngine) reconnect() {
	conn, last := s.client.ActiveConnection(), s.reconnected.Load()
	if conn == nil { // The server is in this process.
		return
	}
	if state := conn.GetState(); state != connectivity.TransientFailure && state != connectivity.Connecting {
		return
	}
	if (last == nil || time.Since(*last) >= reconnectEvery) && s.reconnected.CompareAndSwap(last, new(time.Now())) {
		conn.ResetConnectBackoff()
	}
}

// keepAlive renews an etcd lease, and returns when the successful request was sent.
func (s *shardEngine) keepAlive(ctx context.Context, id clientv3.LeaseID) (time.Time, error) {
	sent, _, err := request(ctx, s, &s.reads, func(ctx context.Context) (time.Time, error) {
		sent := time.Now()
		return sent, s.keepAliveOnce(ctx, id)
	})
	return sent, err
}

// keepAliveOnce is like the client's KeepAliveOnce. That method opens a stream, for which the client
// first logs in, and etcd then hashes the password. On the wire, a unary call is a stream with one
// message each way, and for such a call the client logs in only if its token has expired.
func (s *shardEngine) keepAliveOnce(ctx context.Context, id clientv3.LeaseID) error {
	if s.client.Username == "" {
		_, err := s.client.KeepAliveOnce(ctx, id)
		return err
	}
	// etcd's gRPC proxy cancels the call once the client has closed its side of the stream. The
	// client would then repeat it for seconds.
	unary, cancel := context.WithCancel(ctx)
	defer cancel()
	once := grpc.OnFinish(func(err error) {
		if status.Code(err) == codes.Canceled {
			cancel()
		}
	})
	var r etcdserverpb.LeaseKeepAliveResponse
	err := s.client.ActiveConnection().Invoke(unary, etcdserverpb.Lease_LeaseKeepAlive_FullMethodName,
		&etcdserverpb.LeaseKeepAliveRequest{ID: int64(id)}, &r, grpc.WaitForReady(true), once)
	switch {
	case err == nil && r.TTL <= 0:
		return rpctypes.ErrLeaseNotFound
	case err != nil && ctx.Err() == nil && status.Code(err) != codes.Unavailable:
		_, err = s.client.KeepAliveOnce(ctx, id)
	}
	return err
}

// revoke tries to end an etcd lease, which otherwise expires.
func (s *shardEngine) revoke(ctx context.Context, id clientv3.LeaseID) {
	_, _, _ = request(ctx, s, &s.writes, func(ctx context.Context) (*clientv3.LeaseRevokeResponse, error) {
		return s.client.Revoke(ctx, id)
	})
}
