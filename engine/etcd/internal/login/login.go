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
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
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

	ready  chan struct{} // closed once the following fields are set
	began  time.Time
	period time.Duration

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

// ForWatch returns the context for a new watch. The client's watches share a stream if their
// contexts have the same metadata. A stream keeps the token that it was opened with, and etcd
// refuses new watches once that has expired. So the watches of each period get another stream.
func (k *Keeper) ForWatch(ctx context.Context) context.Context {
	if k == nil {
		return ctx
	}
	<-k.ready
	periods := int64(time.Since(k.began) / k.period)
	stream := strconv.FormatInt(k.began.UnixNano(), 10) + "." + strconv.FormatInt(periods, 10)
	return metadata.AppendToOutgoingContext(ctx, "savepoint-stream", stream)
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
	k.began = time.Now()
	k.logIn(ctx) // The client's token may be about to expire.
	k.period = periodFor(k.newToken(ctx), time.Now())
	close(k.ready)
	ticker := time.NewTicker(k.period)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			k.logIn(ctx)
		}
	}
}

// logIn gives the client a new token. The client has no method for that, but logs in before it opens
// the stream that renews a lease. A failure is ignored, because the token outlasts several periods.
func (k *Keeper) logIn(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, _ = k.client.KeepAliveOnce(ctx, clientv3.NoLease)
}

// newToken returns a token like the client's own, which it does not reveal, or "" if that fails.
func (k *Keeper) newToken(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := k.client.Authenticate(ctx, k.client.Username, k.client.Password)
	if err != nil {
		return ""
	}
	return r.Token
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
