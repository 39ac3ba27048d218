package etcdtest

import (
	"bytes"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/liap-tui/savepoint/engine/etcd"
)

// No goroutine logs in after shards were opened and closed concurrently, or failed to open.
func TestToken_NothingRemains(t *testing.T) {
	disabled := clientv3.Config{Endpoints: []string{single.addr}, Username: "game", Password: "example"}
	for _, config := range []clientv3.Config{startWithTokens(t, jwtFor(t, "5m")), disabled} {
		client := clientThrough(t, config, passOn)
		client.KV = namespace.NewKV(client.KV, "tenant/")
		client.Lease = namespace.NewLease(client.Lease, "tenant/")
		client.Watcher = namespace.NewWatcher(client.Watcher, "tenant/")
		var group sync.WaitGroup
		for i := range 4 {
			group.Go(func() {
				for range 10 {
					name := fmt.Sprint("shard ", shards.Add(1))
					_, err := etcd.Open(t.Context(), client, etcd.Options{Shard: name, ReadOnly: true})
					assert.Error(t, err)
					e, err := etcd.Open(t.Context(), client, etcd.Options{Shard: name, Shared: i%2 == 0})
					if assert.NoError(t, err) {
						assert.NoError(t, e.Close())
					}
				}
			})
		}
		group.Wait()
		db, _ := openRooms(t, openNewShard(t, client, etcd.Options{}))
		require.NoError(t, db.Close())
		client.Close()
		_, err := etcd.Open(t.Context(), client, etcd.Options{})
		require.Error(t, err)
	}
	stacks := make([]byte, 1<<22)
	assert.Eventually(t, func() bool { // The copy of a request ends a moment after its cancellation.
		return !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("internal/login"))
	}, time.Minute, 10*time.Millisecond)
}
