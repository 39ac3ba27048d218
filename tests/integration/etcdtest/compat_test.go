package etcdtest

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/internal/test/compat/shardtest"
)

// TestReleases_Shards checks that the shard written by each release opens and is intact.
func TestReleases_Shards(t *testing.T) {
	const prefix = "compat\x00"
	client := connect(t, single.addr)
	type pair struct{ Key, Value []byte }
	shardtest.Store{
		Name: "etcd",
		Open: func(t *testing.T) engine.Engine {
			e, err := etcd.Open(t.Context(), client, etcd.Options{Shard: "compat"})
			require.NoError(t, err)
			return e
		},
		Dump: func(t *testing.T) []byte {
			r, err := client.Get(t.Context(), prefix, clientv3.WithPrefix())
			require.NoError(t, err)
			var pairs []pair
			for _, kv := range r.Kvs {
				pairs = append(pairs, pair{kv.Key, kv.Value})
			}
			dump, err := json.Marshal(pairs)
			require.NoError(t, err)
			return dump
		},
		Restore: func(t *testing.T, dump []byte) {
			var pairs []pair
			require.NoError(t, json.Unmarshal(dump, &pairs))
			_, err := client.Delete(t.Context(), prefix, clientv3.WithPrefix())
			require.NoError(t, err)
			for _, p := range pairs {
				_, err := client.Put(t.Context(), string(p.Key), string(p.Value))
				require.NoError(t, err)
			}
		},
	}.Run(t, "../../../testdata/compat")
}
