package postgres

import (
	"context"
	"fmt"
	"hash/fnv"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/liap-tui/savepoint/internal/storage/witness"
)

// A shard is a schema of a database, with the settings for connecting to it.
type shard struct {
	name   string
	quoted string
	config *pgxpool.Config
	texts  sync.Map                    // expanded statements, keyed by their text with @ for the schema
	reads  int                         // limit of concurrent reads
	added  [len(additions)]atomic.Bool // the additions that are known to exist

	witness  *witness.Witness // see history.go
	observed observed

	warnedOfGrants atomic.Bool // see recovered

	password PasswordSource // may be nil
	primary  bool           // the engine writes, so it must not read from a standby
}

const (
	connectTimeout = 5 * time.Second
	deadAfter      = 20 * time.Second // a connection is dropped after this much silence, whether sending or receiving
	statementCache = 2048             // per connection; each shard has its own statements
	defaultReads   = 4                // concurrent reads of a shard, unless the URL has pool_max_conns
	idleTime       = 10 * time.Second // idle time after which the pool closes an additional connection
)

func newShard(url string, o *Options) (*shard, error) {
	config, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	if !strings.Contains(url, "pool_max_conns") {
		config.MaxConns = defaultReads
	}
	if !strings.Contains(url, "pool_max_conn_idle_time") {
		config.MaxConnIdleTime = idleTime
	}
	config.HealthCheckPeriod = min(config.HealthCheckPeriod, idleTime/2)
	config.MinConns = max(config.MinConns, 1)
	if config.ConnConfig.ConnectTimeout == 0 {
		config.ConnConfig.ConnectTimeout = connectTimeout
	}
	dialer := &net.Dialer{
		Timeout:         config.ConnConfig.ConnectTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: deadAfter / 4, Interval: deadAfter / 4, Count: 3},
		Control:         limitSilence,
	}
	config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dialer.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &socket{Conn: c}, nil
	}
	if !o.ReadOnly {
		skipStandbys(&config.ConnConfig.Config)
	}
	config.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeCacheStatement // Other modes cannot encode all parameters.
	config.ConnConfig.StatementCacheCapacity = max(config.ConnConfig.StatementCacheCapacity, statementCache)
	return &shard{name: o.Shard, password: o.Password, primary: !o.ReadOnly, witness: witness.New(), quoted: pgx.Identifier{o.Shard}.Sanitize(), config: config, reads: int(config.MaxConns)}, nil
}

// sql returns the statement with each @ replaced by the schema's name.
func (s *shard) sql(text string) string {
	if sql, ok := s.texts.Load(text); ok {
		return sql.(string)
	}
	sql := strings.ReplaceAll(text, "@.", s.quoted+".")
	s.texts.Store(text, sql)
	return sql
}

// channel returns the name of the channel on which writers notify listeners.
func (s *shard) channel() string {
	h := fnv.New64a()
	h.Write([]byte(s.name))
	return fmt.Sprintf("savepoint_%016x", h.Sum64())
}
