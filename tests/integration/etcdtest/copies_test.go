package etcdtest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// conditional returns the call's transaction if it has conditions, as writes do.
func (c unaryCall) conditional() *etcdserverpb.TxnRequest {
	if txn, ok := c.request.(*etcdserverpb.TxnRequest); ok && len(txn.Compare) > 0 {
		return txn
	}
	return nil
}

// A member whose file is full stores a write and reports an error. The copy goes to a member with a
// smaller file, which only finds that the state has changed.
func TestCopies_StoredByFullMember(t *testing.T) {
	t.Parallel()
	var armed, first atomic.Bool
	stored, copied := make(chan struct{}), make(chan struct{})
	copyDone := sync.OnceFunc(func() { close(copied) })
	client := clientThrough(t, clientv3.Config{Endpoints: []string{single.addr}}, func(_ context.Context, c unaryCall) error {
		if !armed.Load() || c.conditional() == nil {
			return c.send()
		}
		if !first.Swap(true) {
			_ = c.send()
			close(stored)
			<-copied
			return rpctypes.ErrGRPCNoSpace
		}
		<-stored
		copyDone()
		time.Sleep(50 * time.Millisecond)
		return c.send()
	})
	e := openNewShard(t, client, etcd.Options{})
	armed.Store(true)
	require.NoError(t, store(t.Context(), e, "a", 0))
}

// A write that was rejected because the shard had an owner stays rejected if a copy of it arrives
// after the owner's lease has expired.
func TestCopies_ArriveAfterOwnerExpired(t *testing.T) {
	t.Parallel()
	ctx, admin, opt := t.Context(), connect(t, single.addr), sharedShard()
	opt.Lease = time.Hour
	var last atomic.Pointer[etcdserverpb.TxnRequest]
	e := openOn(t, clientThrough(t, clientv3.Config{Endpoints: []string{single.addr}}, func(_ context.Context, c unaryCall) error {
		if txn := c.conditional(); txn != nil {
			last.Store(txn)
		}
		return c.send()
	}), opt)
	expire := func(key string) {
		_, err := admin.Delete(ctx, opt.Shard+"\x00"+key, clientv3.WithPrefix())
		require.NoError(t, err)
	}
	expire("w")
	opt.Shared = false
	openOn(t, admin, opt)
	for range 2 { // The second write starts from the owner's state.
		require.ErrorIs(t, store(ctx, e, "a", 0), engine.ErrNothingStored)
	}
	expire("o")
	late, err := etcdserverpb.NewKVClient(admin.ActiveConnection()).Txn(ctx, last.Load())
	require.NoError(t, err)
	require.False(t, late.Succeeded)
	require.NoError(t, store(ctx, e, "a", 0))
}
