package etcdtest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/report"
)

// tokenTime is how long the tokens of startGuarded last.
const tokenTime = 8 * time.Second

// startGuarded starts a cluster whose tokens are JWTs, and returns the settings of a user who is
// not root.
func startGuarded(t *testing.T) clientv3.Config {
	config := startWithTokens(t, jwtFor(t, tokenTime.String()))
	config.Username = "game"
	return config
}

// Play goes on for longer than a token lasts. No request is refused, the shards share their logins,
// and a watch that starts afterwards gets its notifications.
func TestPassword_PlayOutlastsToken(t *testing.T) {
	t.Parallel()
	var logins, refused atomic.Int64
	client := clientThrough(t, startGuarded(t), func(_ context.Context, c unaryCall) error {
		if strings.HasSuffix(c.method, "/Authenticate") {
			logins.Add(1)
		}
		err := c.send()
		if errors.Is(rpctypes.Error(err), rpctypes.ErrInvalidAuthToken) {
			refused.Add(1)
		}
		return err
	})
	var engines []engine.Engine
	for i := range 8 {
		engines = append(engines, openNewShard(t, client, etcd.Options{Shared: i == 0}))
	}
	began, before := time.Now(), logins.Load()
	for seq := uint64(0); time.Since(began) < tokenTime+time.Second; seq++ {
		for _, e := range engines {
			require.NoError(t, store(t.Context(), e, "a", seq))
		}
		time.Sleep(100 * time.Millisecond)
	}
	assert.Zero(t, refused.Load())
	assert.LessOrEqual(t, logins.Load()-before, 2*int64(time.Since(began)/time.Second))

	// The first shard has had another watch since it was opened.
	assert.True(t, isNotified(t, engines[0]))

	for _, e := range engines {
		require.NoError(t, e.Close())
	}
	before = logins.Load()
	time.Sleep(tokenTime / 3)
	assert.Equal(t, before, logins.Load(), "after Close")
}

// Some releases of etcd give a member's status only to root.
func TestPassword_HealthyWithoutStatus(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	client := clientThrough(t, startGuarded(t), func(_ context.Context, c unaryCall) error {
		if strings.HasSuffix(c.method, "/Status") {
			asked.Add(1)
			return rpctypes.ErrGRPCPermissionDenied
		}
		return c.send()
	})
	e := openNewShard(t, client, etcd.Options{QuotaBackendBytes: 1 << 30})
	db, _ := openRooms(t, e)
	defer db.Close()
	require.Eventually(t, func() bool { return db.Health().Status == report.Good && db.Health().Unavailable == 0 }, time.Minute, time.Millisecond)
	before := asked.Load()
	for range 3 {
		size, err := e.Size(t.Context())
		require.NoError(t, err)
		assert.Zero(t, size.DiskBytes)
	}
	assert.Equal(t, before, asked.Load(), "the client logs each refusal")
}
