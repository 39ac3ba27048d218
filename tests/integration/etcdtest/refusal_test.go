package etcdtest

import (
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// TestRefusal_ClusterFull fills a cluster, with the help of other clients. Writes are rejected and
// not stored, reads continue, and writes resume as soon as there is space. Note that etcd stores
// the transactions that were in flight when it became full, yet returns the same error for them.
func TestRefusal_ClusterFull(t *testing.T) {
	t.Parallel()
	full, err := startCluster(8 << 20)
	require.NoError(t, err)
	defer full.end()
	ctx, client := t.Context(), connect(t, full.addr)
	e, err := etcd.Open(ctx, client, etcd.Options{})
	require.NoError(t, err)
	defer e.Close()
	size, err := e.Size(ctx)
	require.NoError(t, err)
	require.Equal(t, int64(8<<20), size.DiskBytes)
	require.Positive(t, size.DiskFree)
	stored := uint64(0)
	write := func() error { // overwrites, so the machine stays small while etcd's history grows
		w := engine.Write{Machine: "a", Expect: stored, Seq: stored + 1, TrimTo: stored + 1, Head: make([]byte, 3000), Events: []engine.Event{{}}}
		err := e.Commit(ctx, []engine.Step{{Writes: []engine.Write{w}}}, make([]engine.Result, 1))
		if err == nil {
			stored++
		}
		return err
	}
	var others sync.WaitGroup
	for i := range 4 {
		others.Go(func() {
			for err := error(nil); err == nil; {
				_, err = client.Put(ctx, fmt.Sprint("x", i), strings.Repeat("x", 30_000))
			}
		})
	}
	for err = write(); err == nil; err = write() {
	}
	others.Wait()
	require.ErrorIs(t, err, engine.ErrDiskFull)
	require.ErrorIs(t, err, engine.ErrNothingStored)
	require.Greater(t, stored, uint64(10))
	h, err := e.Load(ctx, "a", engine.LoadRange{}, nil)
	require.NoError(t, err)
	require.Equal(t, stored, h.Seq)

	r, err := client.Get(ctx, "x")
	require.NoError(t, err)
	_, err = client.Compact(ctx, r.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	_, err = client.Defragment(ctx, full.addr)
	require.NoError(t, err)
	_, err = client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	require.NoError(t, err)
	require.NoError(t, write())
}

// TestRefusal_WrongLimits checks that any number of small writes can be stored in one Commit, even
// if the options overstate the cluster's limits or the client has a low message size limit.
func TestRefusal_WrongLimits(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	modest, err := clientv3.New(clientv3.Config{Endpoints: []string{single.addr}, Logger: zap.NewNop(), MaxCallSendMsgSize: 1 << 20})
	require.NoError(t, err)
	defer modest.Close()
	for name, x := range map[string]struct {
		client *clientv3.Client
		opt    etcd.Options
		limits engine.Limits
	}{
		"operations":  {connect(t, single.addr), etcd.Options{MaxTxnOps: 1000}, engine.Limits{MaxItems: 128 - 32, MaxStep: 1280 << 10}},
		"bytes":       {connect(t, single.addr), etcd.Options{MaxRequestBytes: 8 << 20}, engine.Limits{MaxItems: 128 - 32, MaxStep: 1280 << 10}},
		"client":      {modest, etcd.Options{}, engine.Limits{MaxItems: 128 - 32, MaxStep: 1280 << 10}},
		"client, too": {modest, etcd.Options{MaxTxnOps: 129, MaxRequestBytes: 3 << 20}, engine.Limits{MaxItems: 128 - 32, MaxStep: 1 << 20 / 6 * 5}},
	} {
		x.opt.Shard = fmt.Sprint("shard ", shards.Add(1))
		e, err := etcd.Open(ctx, x.client, x.opt)
		require.NoError(t, err, name)
		assert.Equal(t, x.limits.MaxItems, e.Limits().MaxItems, name)
		assert.InDelta(t, x.limits.MaxStep, e.Limits().MaxStep, 64<<10, name)
		steps := make([]engine.Step, 200)
		for i := range steps {
			steps[i].Writes = []engine.Write{{Machine: fmt.Sprint(i), Seq: 1, Events: []engine.Event{{Bytes: make([]byte, 20_000)}}}}
		}
		if name == "client" {
			steps[50].Writes[0].Events[0].Bytes = make([]byte, 1100<<10)
		}
		out := make([]engine.Result, len(steps))
		require.NoError(t, e.Commit(ctx, steps, out))
		for i := range out {
			if name == "client" && i == 50 {
				assert.ErrorIs(t, out[i].Err, engine.ErrTooLarge)
				assert.ErrorIs(t, out[i].Err, engine.ErrNothingStored)
				assert.ErrorContains(t, out[i].Err, "MaxCallSendMsgSize")
			} else {
				require.NoError(t, out[i].Err, "%s %d", name, i)
			}
		}
		require.NoError(t, e.Close())
	}
	for _, bad := range []etcd.Options{{Shard: "a\x00"}, {Lease: 1}, {Shared: true, ReadOnly: true}, {MaxTxnOps: 1}, {MaxRequestBytes: 1}, {Timeout: -1}, {QuotaBackendBytes: -1}} {
		_, err := etcd.Open(ctx, connect(t, single.addr), bad)
		require.ErrorContains(t, err, "Options.")
	}
}

// TestRefusal_NoRights checks that a user with permission for one shard cannot open a different
// one, and that the error names the missing permission.
func TestRefusal_NoRights(t *testing.T) {
	t.Parallel()
	guarded, err := startCluster(0)
	require.NoError(t, err)
	defer guarded.end()
	ctx, admin := t.Context(), connect(t, guarded.addr)
	for _, name := range []string{"root", "game"} {
		_, err = admin.RoleAdd(ctx, name)
		require.NoError(t, err)
		_, err = admin.UserAdd(ctx, name, name)
		require.NoError(t, err)
		_, err = admin.UserGrantRole(ctx, name, name)
		require.NoError(t, err)
	}
	_, err = admin.RoleGrantPermission(ctx, "game", "mine\x00", "mine\x01", clientv3.PermissionType(clientv3.PermReadWrite))
	require.NoError(t, err)
	_, err = admin.AuthEnable(ctx)
	require.NoError(t, err)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{guarded.addr}, Logger: zap.NewNop(), Username: "game", Password: "game"})
	require.NoError(t, err)
	defer client.Close()
	e, err := etcd.Open(ctx, client, etcd.Options{Shard: "mine", MaxTxnOps: 200, MaxRequestBytes: 2 << 20})
	require.NoError(t, err)
	require.NoError(t, store(ctx, e, "a", 0))
	require.NoError(t, e.Close())
	_, err = etcd.Open(ctx, client, etcd.Options{Shard: "other"})
	require.ErrorIs(t, err, fs.ErrPermission)
	require.ErrorContains(t, err, "all keys that start with the shard's name")
}

// TestHealth checks that Health immediately reports a cluster that does not respond.
func TestHealth(t *testing.T) {
	t.Parallel()
	o := &opener{T: t}
	e := o.open(t, etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Timeout: 500 * time.Millisecond})
	db, _ := openRooms(t, e)
	require.Eventually(t, func() bool { return db.Health().Unavailable == 0 }, 20*time.Second, time.Millisecond)
	o.of(e).proxy.separate(true)
	health := db.Health()
	require.Positive(t, health.Unavailable)
	require.Contains(t, health.String(), "has not responded since")
	o.of(e).proxy.separate(false)
	require.Eventually(t, func() bool { return db.Health().Unavailable == 0 }, 20*time.Second, time.Millisecond)
	require.NoError(t, db.Close())
}

// TestRefusal_ClusterAway checks that reads and writes fail after Options.Timeout while the cluster
// is unreachable, that nothing is stored, and that the engine recovers automatically.
func TestRefusal_ClusterAway(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), &opener{T: t}
	e := o.open(t, etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Timeout: 500 * time.Millisecond})
	defer e.Close()
	require.NoError(t, store(ctx, e, "a", 0))
	o.of(e).proxy.separate(true)
	_, err := e.Load(ctx, "a", engine.LoadRange{}, nil)
	require.ErrorIs(t, err, engine.ErrUnavailable)
	err = store(ctx, e, "a", 1)
	require.ErrorIs(t, err, engine.ErrUnavailable)
	require.ErrorIs(t, err, engine.ErrNothingStored)
	o.of(e).proxy.separate(false)
	require.Eventually(t, func() bool { return store(ctx, e, "a", 1) == nil }, 10*time.Second, 10*time.Millisecond)
	h, err := e.Load(ctx, "a", engine.LoadRange{}, nil)
	require.NoError(t, err)
	require.Equal(t, uint64(2), h.Seq)
}
