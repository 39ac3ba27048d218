package postgres

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint/internal/pace"
)

// A pool contains the connections that are shared by all engines of this process with the same URL:
// the connections for reads, and the listener's connection. Only the connection for writes belongs
// to a single engine. Followers have a separate pool, because only they may read from a standby.
//
// The pool keeps one connection for reads, and adds more while reads are waiting, up to its share
// of the server's connections. To compute the share, it takes 80% of max_connections, subtracts the
// connections that are not for reads, and divides the rest by the number of pools that use the
// server.
type pool struct {
	key    string
	id     string                // unique prefix of the application_name of its connections
	shards []*shard              // one for each engine; guarded by pools.mu
	latest atomic.Pointer[shard] // the last of shards, which may have read new certificates

	least, most int // minimum and maximum number of connections for reads

	starting semaphore     // held while Open checks or sets conns
	conns    *pgxpool.Pool // set by connect

	listener  listener
	probing   semaphore // held while Open has a temporary connection for a follower
	watching  semaphore // held while Open reads a lease, so that waiting does not grow the pool
	upgrading semaphore // held while a shard has a temporary connection for its upgrade

	mu       sync.Mutex
	busy     int             // reads that have been admitted
	waiting  []chan struct{} // closed to admit a read, first come first served
	share    int             // current limit of busy
	measured time.Time       // when share was set
	advanced time.Time       // when a read was last admitted
}

const (
	poolFactor   = 4                // a pool has up to this many times the connections of one shard
	readerPrefix = "savepoint-read" // prefix of the application_name of connections for reads
	measureEvery = 5 * time.Second  // interval of calls to measure while reads are concurrent
	stalledAfter = time.Second
)

var pools = struct {
	mu    sync.Mutex
	byKey map[string]*pool
}{byKey: map[string]*pool{}}

// joinPool returns the pool for a URL, without connecting. The caller must call leave.
func joinPool(url string, s *shard) *pool {
	config := s.config
	c := config.ConnConfig // The environment can change what a URL means.
	key := fmt.Sprintf("%q", []string{url, c.Host, fmt.Sprint(c.Port), c.Database, c.User, c.Password, fmt.Sprint(s.primary, s.password != nil)})
	pools.mu.Lock()
	defer pools.mu.Unlock()
	p := pools.byKey[key]
	if p == nil {
		p = &pool{
			key:   key,
			id:    fmt.Sprintf("%s %08x ", readerPrefix, rand.Uint32()),
			least: int(config.MinConns), most: poolFactor * int(config.MaxConns), share: 1,
			starting: make(semaphore, 1), watching: make(semaphore, 1),
			probing: make(semaphore, defaultReads), upgrading: make(semaphore, 1),
		}
		p.listener.latest = &p.latest
		pools.byKey[key] = p
	}
	p.shards = append(p.shards, s)
	p.latest.Store(s)
	return p
}

// leave closes the pool if the caller was its last user. The caller's reads must have finished.
func (p *pool) leave(s *shard) {
	pools.mu.Lock()
	p.shards = slices.DeleteFunc(p.shards, func(o *shard) bool { return o == s })
	last := len(p.shards) == 0
	if last {
		delete(pools.byKey, p.key)
	} else {
		p.latest.Store(p.shards[len(p.shards)-1])
	}
	pools.mu.Unlock()
	if last && p.conns != nil {
		p.conns.Close()
	}
}

// connect creates p.conns. It waits briefly for the first connection, because a read that came
// before it would open a second one.
func (p *pool) connect(ctx context.Context, config *pgxpool.Config) (err error) {
	config = config.Copy()
	config.MaxConns = int32(p.most)
	config.ShouldPing = func(ctx context.Context, _ pgxpool.ShouldPingParams) bool { return ctx.Value(again{}) != nil }
	if config.PingTimeout == 0 {
		config.PingTimeout = config.ConnConfig.ConnectTimeout
	}
	config.BeforeConnect = func(ctx context.Context, c *pgx.ConnConfig) error {
		fresh, err := p.latest.Load().connConfig(ctx)
		if err == nil {
			*c = *fresh
		}
		return err
	}
	config.AfterConnect = func(ctx context.Context, c *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, deadAfter) // This outlives the read that asked for it.
		defer cancel()
		if p.latest.Load().primary {
			if err := pgconn.ValidateConnectTargetSessionAttrsPrimary(ctx, c.PgConn()); err != nil {
				return err
			}
		}
		if err := set(ctx, c, with(readingSettings, map[string]string{"application_name": p.id + config.ConnConfig.RuntimeParams["application_name"]})); err != nil {
			return err
		}
		p.measure(ctx, c)
		return nil
	}
	if p.conns, err = pgxpool.NewWithConfig(context.Background(), config); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stalledAfter)
	defer cancel()
	for p.established() == 0 && ctx.Err() == nil {
		_ = pace.Rest(ctx, time.Millisecond)
	}
	return nil
}

// again is a context key that marks the retry of a read whose connection was lost. The pool's other
// connections may be lost too, so a retry pings its connection before using it. A first attempt
// does not, to save a round trip.
type again struct{}

// measure asks the server how many connections are in use, and computes from that how many this
// pool may open (p.share). If the query fails, the pool may open its maximum, p.most.
func (p *pool) measure(ctx context.Context, c *pgx.Conn) {
	var share int
	err := c.QueryRow(ctx, `SELECT (current_setting('max_connections')::int * 4 / 5 - count(*) FILTER (WHERE reader IS NOT TRUE))
			/ greatest(count(DISTINCT application_name) FILTER (WHERE reader), 1)
		FROM (SELECT application_name, starts_with(application_name, $1) AS reader FROM pg_stat_activity WHERE datid IS NOT NULL) a`, readerPrefix).Scan(&share)
	if c.IsClosed() {
		return
	} else if err != nil {
		share = p.most
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setShare(share)
}

// setShare changes the limit of concurrent reads. The caller holds p.mu.
func (p *pool) setShare(n int) {
	p.share, p.measured = min(max(n, p.least), p.most), time.Now()
	p.admit()
}

// established returns the number of connections for reads that are ready for use.
func (p *pool) established() int {
	s := p.conns.Stat()
	return int(s.TotalConns() - s.ConstructingConns())
}

// admit lets waiting reads proceed, as far as p.share allows. The caller holds p.mu.
//
// The pool grows by only one connection at a time, because each new connection measures the share
// again, and may find that it has shrunk.
func (p *pool) admit() {
	for len(p.waiting) > 0 && p.busy < p.share {
		if n := p.established(); n > 0 && p.busy > n {
			return
		}
		close(p.waiting[0])
		p.waiting, p.advanced = p.waiting[1:], time.Now()
		p.busy++
	}
}

// enter waits until the pool's limit on concurrent reads allows another read. If no read has been
// admitted for the duration stalledAfter, it raises the limit by one.
func (p *pool) enter(ctx context.Context) error {
	p.mu.Lock()
	if p.busy == 0 {
		p.busy, p.advanced = 1, time.Now()
		p.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	p.waiting = append(p.waiting, turn)
	p.admit()
	p.mu.Unlock()
	for {
		select {
		case <-turn:
			return nil
		case <-time.After(stalledAfter):
			p.mu.Lock()
			if time.Since(p.advanced) >= stalledAfter { // A slow read must not block other shards.
				p.setShare(p.busy + 1)
			}
			p.mu.Unlock()
		case <-ctx.Done():
			p.mu.Lock()
			if i := slices.Index(p.waiting, turn); i >= 0 {
				p.waiting = slices.Delete(p.waiting, i, i+1)
			} else {
				p.busy--
				p.admit()
			}
			p.mu.Unlock()
			return ctx.Err()
		}
	}
}

// acquire returns a connection for a read. The caller must pass it to release.
func (p *pool) acquire(ctx context.Context) (*pgxpool.Conn, error) {
	if err := p.enter(ctx); err != nil {
		return nil, err
	}
	c, err := p.conns.Acquire(ctx)
	p.mu.Lock()
	if err != nil {
		p.busy--
	}
	if codeOf(err) == codeTooMany {
		p.setShare(p.established())
	}
	p.admit()
	outdated := err == nil && p.busy+len(p.waiting) > 1 && time.Since(p.measured) > measureEvery
	if outdated {
		p.measured = time.Now()
	}
	p.mu.Unlock()
	if outdated {
		p.measure(ctx, c.Conn())
	}
	return c, err
}

// release returns a connection to the pool, or closes it if the pool exceeds its share.
func (p *pool) release(c *pgxpool.Conn) {
	var surplus *pgx.Conn
	p.mu.Lock()
	if p.established() > p.share || c.Conn().IsClosed() { // pgxpool would wait for the server to close its end.
		surplus = c.Hijack()
	} else {
		c.Release()
	}
	p.busy--
	p.admit()
	p.mu.Unlock()
	if surplus != nil {
		closeConn(surplus)
	}
}

// A semaphore limits concurrency to its capacity.
type semaphore chan struct{}

// acquire takes a slot, unless ctx is done first.
func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s semaphore) release() { <-s }
