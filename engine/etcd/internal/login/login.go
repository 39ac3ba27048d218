// Package login keeps the token of an etcd client with a password from expiring.
//
// The client logs in only when it opens a stream, and for each request that etcd refuses. A JWT
// expires however often it is used. All requests that are under way then log in at once, and wait
// for seconds while etcd hashes their passwords.
package login

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine/etcd/internal/hedge"
)

// The bounds on the time between two logins. etcd's tokens last five minutes by default.
const (
	shortestPeriod = time.Second
	longestPeriod  = time.Minute
)

// timeout is how long a login may take.
const timeout = 3 * time.Second

// A Keeper logs one client in periodically. A nil Keeper does nothing.
type Keeper struct {
	client *clientv3.Client
	users  int // guarded by mu

	hedger hedge.Hedger

	ready   chan struct{} // closed after the first attempt to log in
	stop    context.CancelFunc
	stopped chan struct{}
}

var (
	mu      sync.Mutex
	keepers = map[*clientv3.Client]*Keeper{} // All shards of a client share its token.
)

// Keep returns the Keeper of a client, or nil if the client has no password. The caller must call
// Release. Keep waits for the first login of a new Keeper, unless ctx is done.
func Keep(ctx context.Context, client *clientv3.Client) *Keeper {
	if client.Username == "" || client.Password == "" {
		return nil
	}
	mu.Lock()
	k := keepers[client]
	if k == nil {
		k = start(client)
		keepers[client] = k
	}
	k.users++
	mu.Unlock()
	select {
	case <-k.ready:
	case <-ctx.Done():
	}
	return k
}

// Release stops the logins if no other caller of Keep needs them.
func (k *Keeper) Release() {
	if k == nil {
		return
	}
	mu.Lock()
	k.users--
	last := k.users == 0
	if last {
		delete(keepers, k.client)
	}
	mu.Unlock()
	if last {
		k.stop()
		<-k.stopped
	}
}

func start(client *clientv3.Client) *Keeper {
	ctx, stop := context.WithCancel(client.Ctx())
	k := &Keeper{client: client, ready: make(chan struct{}), stop: stop, stopped: make(chan struct{})}
	go func() {
		defer close(k.stopped)
		k.run(ctx)
	}()
	return k
}

func (k *Keeper) run(ctx context.Context) {
	k.logIn(ctx) // The client's token may be about to expire.
	token, err := k.newToken(ctx)
	close(k.ready)
	// Until the lifetime of a token is known, assume that it is short.
	for wait := shortestPeriod; err != nil; wait = min(2*wait, longestPeriod) {
		if !sleep(ctx, wait) {
			return
		}
		k.logIn(ctx)
		token, err = k.newToken(ctx)
	}
	period := periodFor(token, time.Now())
	for sleep(ctx, period) {
		k.logIn(ctx)
	}
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// logIn gives the client a new token. The client has no method for that, but logs in before it opens
// the stream that renews a lease. A failure is ignored, because the token outlasts several periods.
func (k *Keeper) logIn(ctx context.Context) {
	_, _ = k.request(ctx, func(ctx context.Context) (string, error) {
		_, err := k.client.KeepAliveOnce(ctx, clientv3.NoLease)
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			err = nil
		}
		return "", err
	})
}

// newToken logs in separately and returns the token, because the client does not reveal its own.
// The token is empty if the cluster has no authentication.
func (k *Keeper) newToken(ctx context.Context) (string, error) {
	return k.request(ctx, func(ctx context.Context) (string, error) {
		r, err := k.client.Authenticate(ctx, k.client.Username, k.client.Password)
		if errors.Is(err, rpctypes.ErrAuthNotEnabled) {
			return "", nil
		}
		if err != nil {
			return "", err
		}
		return r.Token, nil
	})
}

// request calls send, and calls it again while it has no response, in case a member is silent.
func (k *Keeper) request(ctx context.Context, send func(context.Context) (string, error)) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, _, err := hedge.Do(ctx, &k.hedger, hedge.Request[string]{Send: send, Refused: func(error) bool { return false }, Late: func() {}})
	return text, err
}

// periodFor returns a quarter of the lifetime of a token that was issued now, within the bounds.
// Only a JWT shows its lifetime, and only if the cluster's clock agrees with this one.
func periodFor(token string, now time.Time) time.Duration {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return longestPeriod
	}
	var claims struct{ Exp int64 }
	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(text, &claims) != nil {
		return longestPeriod
	}
	lifetime := time.Unix(claims.Exp, 0).Sub(now)
	if lifetime <= 0 {
		return longestPeriod
	}
	return min(max(lifetime/4, shortestPeriod), longestPeriod)
}
