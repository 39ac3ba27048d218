package etcdtest

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

func sharedShard() etcd.Options {
	return etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Shared: true}
}

// openOn returns an engine that is closed at the end of the test.
func openOn(t *testing.T, client *clientv3.Client, opt etcd.Options) engine.Engine {
	t.Helper()
	e, err := etcd.Open(t.Context(), client, opt)
	require.NoError(t, err)
	t.Cleanup(func() { e.Close() })
	return e
}

// interceptor lets a test take the place of the network for a client's next conditional write.
type interceptor struct {
	pb.KVClient
	next          atomic.Pointer[func(deliver func()) error]
	unconditional atomic.Int64 // counts reads and tickets
	busy          sync.Mutex   // holds back the copies of a write while its function runs
}

func intercepted(t *testing.T, addr string) (*clientv3.Client, *interceptor) {
	client := connect(t, addr)
	i := &interceptor{KVClient: clientv3.RetryKVClient(client)}
	client.KV = clientv3.NewKVFromKVClient(i, client)
	return client, i
}

// once runs fn before the next write. If fn returns an error, the client gets it as the response.
func (i *interceptor) once(fn func(deliver func()) error) { i.next.Store(&fn) }

func (i *interceptor) Txn(ctx context.Context, r *pb.TxnRequest, opts ...grpc.CallOption) (*pb.TxnResponse, error) {
	if len(r.Compare) == 0 {
		i.unconditional.Add(1)
	}
	if len(r.Compare) > 1 {
		i.busy.Lock()
		defer i.busy.Unlock()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if fn := i.next.Swap(nil); fn != nil {
			if err := (*fn)(func() { i.KVClient.Txn(context.WithoutCancel(ctx), r, opts...) }); err != nil {
				return nil, err
			}
		}
	}
	return i.KVClient.Txn(ctx, r, opts...)
}

// An engine that has lost a response must not guess the outcome when the state key no longer lists
// it. A conflict with its own write would make the caller store the move again.
func TestShared_ForgottenWriter(t *testing.T) {
	t.Parallel()
	own, err := startCluster(0) // The test compacts it.
	require.NoError(t, err)
	t.Cleanup(own.end)
	ctx, opt, direct := t.Context(), sharedShard(), connect(t, own.addr)
	client, network := intercepted(t, own.addr)
	var others []engine.Engine
	for range 16 {
		others = append(others, openOn(t, direct, opt))
	}
	e := openOn(t, client, opt)
	compact := func() {
		for range 2 {
			r, err := direct.Put(ctx, "unrelated", "")
			require.NoError(t, err)
			_, err = direct.Compact(ctx, r.Header.Revision)
			require.NoError(t, err)
		}
	}
	for _, how := range []string{"stored", "dropped", "compacted", "idle shard", "idle engine"} {
		require.NoError(t, store(ctx, e, how, 0))
		switch how { // A compaction before the write leaves no doubt.
		case "idle shard":
			compact()
		case "idle engine":
			for i, other := range others {
				require.NoError(t, store(ctx, other, fmt.Sprint("earlier", i), 0))
			}
			compact()
			_, err := e.Load(ctx, how, engine.LoadRange{}, nil)
			require.NoError(t, err)
		}
		network.once(func(deliver func()) error {
			if how != "dropped" {
				deliver()
			}
			for i, other := range others {
				require.NoError(t, store(ctx, other, fmt.Sprint(how, i), 0))
			}
			if how == "compacted" {
				compact()
			}
			return context.DeadlineExceeded
		})
		if err := store(ctx, e, how, 1); how == "compacted" {
			require.ErrorIs(t, err, engine.ErrInDoubt)
		} else {
			assert.NoError(t, err, how)
		}
		h, err := e.Load(ctx, how, engine.LoadRange{}, nil)
		require.NoError(t, err)
		require.EqualValues(t, 2, h.Seq, how)
	}
}

// An engine that has lost a race gets the next turn. If it freezes then, the winner waits behind
// it, removes its ticket and continues.
func TestShared_FrozenTurn(t *testing.T) {
	t.Parallel()
	ctx, opt, direct := t.Context(), sharedShard(), connect(t, single.addr)
	client, network := intercepted(t, single.addr)
	busy, frozen := openOn(t, direct, opt), openOn(t, client, opt)
	tickets := func() int {
		r, err := direct.Get(ctx, opt.Shard+"\x00t", clientv3.WithPrefix())
		require.NoError(t, err)
		return len(r.Kvs)
	}
	network.once(func(func()) error {
		require.NoError(t, store(ctx, busy, "busy", 0))
		var freeze func(func()) error
		freeze = func(func()) error {
			if tickets() == 0 { // The first attempt has timed out, and is sent again.
				network.once(freeze)
				return nil
			}
			require.NoError(t, store(ctx, busy, "busy", 1)) // It learns of the queue,
			require.NoError(t, store(ctx, busy, "busy", 2)) // and joins it.
			require.Zero(t, tickets(), "the busy engine has ignored the queue")
			return nil
		}
		network.once(freeze)
		return nil
	})
	require.NoError(t, store(ctx, frozen, "frozen", 0))
	require.NoError(t, store(ctx, busy, "busy", 3), "the loser has taken no ticket")
}

// Engines that write without pause all make progress, with groups that need several transactions.
func TestShared_Busy(t *testing.T) {
	t.Parallel()
	opt, client := sharedShard(), connect(t, single.addr)
	var wg sync.WaitGroup
	defer wg.Wait()
	var done atomic.Int64
	for _, size := range []int{1, 2, 150} {
		e := openOn(t, client, opt)
		wg.Go(func() {
			for n := uint64(0); done.Load() < 3 && !t.Failed(); n++ {
				steps, out := make([]engine.Step, size), make([]engine.Result, size)
				for i := range steps {
					steps[i].Writes = []engine.Write{{Machine: fmt.Sprint(size, "/", i), Expect: n, Seq: n + 1}}
				}
				assert.NoError(t, e.Commit(t.Context(), steps, out))
				for _, r := range out {
					assert.NoError(t, r.Err)
				}
				if n == 5 {
					done.Add(1)
				}
			}
		})
	}
}

// A script can neither own nor rewind a shard while servers share it.
func TestShared_KeepsOwnersOut(t *testing.T) {
	t.Parallel()
	ctx, opt, client := t.Context(), sharedShard(), connect(t, single.addr)
	script := etcd.Options{Shard: opt.Shard, Wait: -1}
	type sharer interface{ Shared() bool }
	rewind := func(e engine.Engine) error { return e.(interface{ Rewind(context.Context) error }).Rewind(ctx) }

	var server engine.Engine // opens between the script's check and its write
	racing, network := intercepted(t, single.addr)
	require.NoError(t, openOn(t, client, opt).Close())
	network.once(func(func()) error { server = openOn(t, client, opt); return nil })
	_, err := etcd.Open(ctx, racing, script)
	require.ErrorIs(t, err, engine.ErrLocked)
	require.ErrorContains(t, err, "Options.Shared")
	require.True(t, server.(sharer).Shared())

	second := openOn(t, client, opt)
	require.ErrorIs(t, rewind(second), engine.ErrLocked)
	require.NoError(t, server.Close())
	require.NoError(t, rewind(second))
	require.NoError(t, second.Close())
	require.False(t, openOn(t, client, script).(sharer).Shared())
}

// A script that got in while a server was absent stops that server only until its own lease ends.
func TestShared_PresenceReturns(t *testing.T) {
	t.Parallel()
	ctx, opt, client, o := t.Context(), sharedShard(), connect(t, single.addr), &opener{T: t}
	opt.Lease = time.Second
	server := o.open(t, opt)
	defer server.Close()
	o.of(server).proxy.separate(true)
	script := o.open(t, etcd.Options{Shard: opt.Shard, Lease: time.Hour})
	defer script.Close()
	o.of(server).proxy.separate(false)
	err := store(ctx, server, "a", 0)
	require.ErrorIs(t, err, engine.ErrLocked)
	require.ErrorIs(t, err, engine.ErrUnavailable)
	o.of(script).orphan(t)
	o.of(script).proxy.separate(false)
	require.NoError(t, store(ctx, server, "a", 0))
	require.Eventually(t, func() bool {
		r, err := client.Get(ctx, opt.Shard+"\x00w", clientv3.WithPrefix())
		return err == nil && r.Count == 1
	}, time.Minute, 10*time.Millisecond)
	err = store(ctx, script, "b", 0)
	for _, want := range []error{engine.ErrStopped, engine.ErrLost, engine.ErrNothingStored} {
		require.ErrorIs(t, err, want)
	}
}

// A write that was not sent does not wait for the outcome of one that was.
func TestTimeout_BehindSentWrite(t *testing.T) {
	t.Parallel()
	client, network := intercepted(t, single.addr)
	opt := sharedShard()
	opt.Timeout = 2 * time.Second
	e := openOn(t, client, opt)
	network.once(func(func()) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		err := store(ctx, e, "b", 0)
		require.ErrorIs(t, err, engine.ErrUnavailable)
		require.ErrorIs(t, err, engine.ErrNothingStored)
		return nil
	})
	require.NoError(t, store(t.Context(), e, "a", 0))
}

// Waiting for another write of the same engine costs no round trip.
func TestCommit_BehindWrite(t *testing.T) {
	t.Parallel()
	client, network := intercepted(t, single.addr)
	opt := sharedShard()
	opt.Timeout = time.Hour
	e := openOn(t, client, opt)
	network.once(func(func()) error {
		before := network.unconditional.Load()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, store(ctx, e, "b", 0), context.DeadlineExceeded)
		require.Equal(t, before, network.unconditional.Load())
		return nil
	})
	require.NoError(t, store(t.Context(), e, "a", 0))
}

// Once the queue is empty, calls that write nothing take no more tickets.
func TestShared_QueueEnds(t *testing.T) {
	t.Parallel()
	ctx, opt, client := t.Context(), sharedShard(), connect(t, single.addr)
	e := openOn(t, client, opt)
	dead := opt.Shard + "\x00tdead"
	_, err := client.Put(ctx, dead, "")
	require.NoError(t, err)
	require.NoError(t, store(ctx, e, "a", 0))
	require.ErrorAs(t, store(ctx, e, "a", 7), new(*engine.Conflict))
	_, err = client.Put(ctx, dead, "") // An engine that queues removes it.
	require.NoError(t, err)
	require.ErrorAs(t, store(ctx, e, "a", 7), new(*engine.Conflict))
	r, err := client.Get(ctx, dead)
	require.NoError(t, err)
	require.Len(t, r.Kvs, 1)
}
