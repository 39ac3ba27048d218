package etcdtest

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

// TestHistory_Restored puts a shard's earlier keys back under running engines. With Shared, a new
// engine then assigns the lost position again.
func TestHistory_Restored(t *testing.T) {
	t.Parallel()
	ctx, client := t.Context(), connect(t, single.addr)
	for _, shared := range []bool{false, true} {
		shard := fmt.Sprint("shard ", shards.Add(1))
		start := func(o etcd.Options) engine.Engine {
			o.Shard = shard
			e, err := etcd.Open(ctx, client, o)
			require.NoError(t, err)
			t.Cleanup(func() { e.Close() })
			return e
		}
		writer, follower := start(etcd.Options{Shared: shared}), start(etcd.Options{ReadOnly: true})
		follow := func() error {
			_, err := follower.Feed(ctx, 0, 0, func(engine.Record) error { return nil })
			return err
		}
		if shared { // An era that loses nothing stops nobody.
			start(etcd.Options{Shared: true})
		}
		require.NoError(t, store(ctx, writer, "g", 0))
		snapshot, err := client.Get(ctx, shard+"\x00", clientv3.WithPrefix())
		require.NoError(t, err)
		require.NoError(t, store(ctx, writer, "g", 1))
		require.NoError(t, follow())
		require.Equal(t, writer.(engine.Server).Witnessed(), follower.(engine.Server).Witnessed())

		_, err = client.Delete(ctx, shard+"\x00", clientv3.WithPrefix())
		require.NoError(t, err)
		for _, kv := range snapshot.Kvs {
			_, err := client.Put(ctx, string(kv.Key), string(kv.Value))
			require.NoError(t, err)
		}
		if shared {
			require.NoError(t, store(ctx, start(etcd.Options{Shared: true}), "new", 0))
		}
		require.ErrorIs(t, store(ctx, writer, "g", 2), engine.ErrLost)
		require.ErrorIs(t, follow(), engine.ErrStopped)
		require.ErrorIs(t, follower.(engine.Listener).Listen(ctx, func(string) {}), engine.ErrLost)
		if !shared {
			<-writer.(engine.Owner).Lost()
		}
	}
}
