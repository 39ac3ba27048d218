package etcdtest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
)

func passOn(_ context.Context, c unaryCall) error { return c.send() }

// startWithTokens starts a cluster with authentication, and returns the settings of root. The user
// "game" has the same password, and may use only the shards of openNewShard.
func startWithTokens(t *testing.T, changes ...func(*embed.Config)) clientv3.Config {
	c, err := startCluster(0, append(changes, func(cfg *embed.Config) { cfg.BcryptCost = 4 })...)
	require.NoError(t, err)
	t.Cleanup(c.end)
	ctx, admin := t.Context(), connect(t, c.addr)
	must := func(_ any, err error) { require.NoError(t, err) }
	for _, name := range []string{"root", "game"} {
		must(admin.RoleAdd(ctx, name))
		must(admin.UserAdd(ctx, name, "example"))
		must(admin.UserGrantRole(ctx, name, name))
	}
	must(admin.RoleGrantPermission(ctx, "game", "shard ", clientv3.GetPrefixRangeEnd("shard "), clientv3.PermissionType(clientv3.PermReadWrite)))
	must(admin.AuthEnable(ctx))
	return clientv3.Config{Endpoints: []string{c.addr}, Username: "root", Password: "example"}
}

func jwtFor(t *testing.T, ttl string) func(*embed.Config) {
	file := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(file, []byte("example"), 0o600))
	return func(cfg *embed.Config) { cfg.AuthToken = "jwt,sign-method=HS256,ttl=" + ttl + ",priv-key=" + file }
}

// isNotified reports whether a new listener hears of a move within half a minute.
func isNotified(t *testing.T, e engine.Engine) bool {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	var heard atomic.Bool
	ended := make(chan error)
	go func() {
		ended <- e.(engine.Listener).Listen(ctx, func(machine string) {
			if machine == "late" {
				heard.Store(true)
			}
		})
	}()
	for seq := uint64(0); !heard.Load() && ctx.Err() == nil; seq++ {
		require.NoError(t, store(t.Context(), e, "late", seq))
		time.Sleep(100 * time.Millisecond)
	}
	cancel()
	<-ended
	return heard.Load()
}

// The request that reveals the lifetime of a token fails. The token must still be kept fresh.
func TestToken_LoginFailsAtOpen(t *testing.T) {
	t.Parallel()
	var logins, refused atomic.Int64
	client := clientThrough(t, startGuarded(t), func(_ context.Context, c unaryCall) error {
		const third = 3 // after the client's own login and the first refresh
		if strings.HasSuffix(c.method, "/Authenticate") && logins.Add(1) == third {
			return status.Error(codes.Internal, "failed")
		}
		err := c.send()
		if errors.Is(rpctypes.Error(err), rpctypes.ErrInvalidAuthToken) {
			refused.Add(1)
		}
		return err
	})
	e := openNewShard(t, client, etcd.Options{})
	for seq, began := uint64(0), time.Now(); time.Since(began) < tokenTime+time.Second; seq++ {
		require.NoError(t, store(t.Context(), e, "a", seq))
		time.Sleep(100 * time.Millisecond)
	}
	assert.Zero(t, refused.Load())
}

// Any change of users or roles makes etcd refuse the JWT of an existing stream.
func TestToken_WatchAfterNewUser(t *testing.T) {
	t.Parallel()
	config := startWithTokens(t, jwtFor(t, "5m"))
	client := clientThrough(t, config, passOn)
	require.True(t, isNotified(t, openNewShard(t, client, etcd.Options{Shared: true})))
	_, err := clientThrough(t, config, passOn).UserAdd(t.Context(), "another", "example")
	require.NoError(t, err)
	assert.True(t, isNotified(t, openNewShard(t, client, etcd.Options{Shared: true})), "no notification")
}
