package etcdtest

import (
	"fmt"
	"os"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/internal/test/enginetest"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/test/servertest"
)

var (
	single *cluster // a single member, shared by the tests that do not stop it
	shards atomic.Int64
)

func TestMain(m *testing.M) {
	if config := os.Getenv(memberVariable); config != "" {
		fmt.Fprintln(os.Stderr, runMember(config))
		os.Exit(1)
	}
	if os.Getenv(long.Variable) == "" && os.Getenv("ENGINETEST_OPS") == "" {
		os.Setenv("ENGINETEST_OPS", "1500")
	}
	var err error
	if single, err = startCluster(0); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	single.end()
	os.Exit(code)
}

// opened is an engine with its own proxy to the cluster.
type opened struct {
	engine.Engine
	opt   etcd.Options
	proxy *proxy
}

// opener opens engines and remembers their options and proxies. Their connections are closed at the
// end of the parent test, after all engines have been closed.
type opener struct {
	*testing.T
	all     sync.Map
	orphans sync.WaitGroup
}

func (o *opener) open(t *testing.T, opt etcd.Options) engine.Engine {
	t.Helper()
	p := newProxy(o.T, single.addr)
	e, err := etcd.Open(t.Context(), connect(o.T, p.Addr().String()), opt)
	require.NoError(t, err)
	o.all.Store(e, &opened{e, opt, p})
	return e
}

func (o *opener) of(e engine.Engine) *opened {
	x, _ := o.all.Load(e)
	return x.(*opened)
}

// orphan disconnects an owner from the cluster and revokes its lease, as if its process had died.
func (o *opened) orphan(t *testing.T) {
	t.Helper()
	o.proxy.separate(true)
	client := connect(t, single.addr)
	r, err := client.Get(t.Context(), o.opt.Shard+"\x00o")
	require.NoError(t, err)
	if len(r.Kvs) > 0 {
		_, err = client.Revoke(t.Context(), clientv3.LeaseID(r.Kvs[0].Lease))
		require.NoError(t, err)
	}
}

func (o *opener) config(opt etcd.Options) enginetest.Config {
	reopenings := atomic.Int64{}
	return enginetest.Config{
		Open: func(t *testing.T) engine.Engine {
			opt := opt
			opt.Shard = fmt.Sprint("shard ", shards.Add(1))
			return o.open(t, opt)
		},
		Reopen: func(t *testing.T, e engine.Engine) engine.Engine {
			x := o.of(e)
			if reopenings.Add(1)%4 > 0 {
				require.NoError(t, e.Close())
				return o.open(t, x.opt)
			}
			x.orphan(t)
			next := o.open(t, x.opt)
			x.proxy.separate(false)
			o.orphans.Go(func() { x.Close() })
			return next
		},
		Second: func(t *testing.T, e engine.Engine) engine.Engine {
			x := o.of(e)
			if !opt.Shared {
				x.orphan(t)
				defer x.proxy.separate(false)
			}
			return o.open(t, x.opt)
		},
		Cut: func(t *testing.T, e engine.Engine) { o.of(e).proxy.loseNext() },
	}
}

// TestConformance runs the suite on an owned shard, on a shard that two engines share, and on one
// without a second engine, which tests the eras of reopened shards. Without SAVEPOINT_LONG, the
// parts that are the same for all three run only once.
func TestConformance(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		opt  etcd.Options
		part string // the subtests that run without SAVEPOINT_LONG
	}{
		"Owned":  {etcd.Options{Lease: 2 * time.Second}, "."},
		"Shared": {etcd.Options{Shared: true}, "/(Second|Cut|Notes|Commit_(Was|Conflict|Group)|Feed_History|Reopen)"},
		"Alone":  {etcd.Options{Lease: 2 * time.Second}, "/Feed_History"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := &opener{T: t}
			config := o.config(c.opt)
			if name == "Alone" {
				config.Second = nil
			}
			open, part := config.Open, regexp.MustCompile(c.part)
			config.Open = func(t *testing.T) engine.Engine {
				if long.N(t, 0, 1) == 0 && !part.MatchString(t.Name()) {
					t.Skip("long only: it is the same for an owned shard")
				}
				return open(t)
			}
			enginetest.Run(t, config)
			o.orphans.Wait()
		})
	}
}

// TestServers has several servers write to a shard concurrently.
func TestServers(t *testing.T) {
	t.Parallel()
	servertest.Run(t, func(t *testing.T) func() engine.Engine {
		o, opt := &opener{T: t}, etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Shared: true}
		return func() engine.Engine { return o.open(t, opt) }
	})
}

// TestShared_KnownHeads checks that an engine stops trusting its cached head of one machine when a
// different machine reveals that another process has written.
func TestShared_KnownHeads(t *testing.T) {
	t.Parallel()
	ctx, client, opt := t.Context(), connect(t, single.addr), etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1)), Shared: true}
	e, err := etcd.Open(ctx, client, opt)
	require.NoError(t, err)
	defer e.Close()
	other, err := etcd.Open(ctx, client, opt)
	require.NoError(t, err)
	defer other.Close()
	require.NoError(t, store(ctx, e, "a", 0))
	require.NoError(t, store(ctx, other, "b", 0))
	steps := []engine.Step{{Writes: []engine.Write{{Machine: "a", Expect: 1, Seq: 2}}}, {Writes: []engine.Write{{Machine: "c", Seq: 1}}}}
	out := make([]engine.Result, 2)
	require.NoError(t, e.Commit(ctx, steps, out))
	require.NoError(t, out[0].Err)
	require.NoError(t, out[1].Err)
}
