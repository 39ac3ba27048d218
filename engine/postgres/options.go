package postgres

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Options configure Open. The zero value selects the defaults.
type Options struct {
	// Shard is the name of the schema that holds the shard's tables. It is at most 63 bytes long
	// and must not contain $. Open creates the schema if it does not exist. Default "savepoint".
	Shard string
	// Shared lets several processes write to the shard concurrently. It implies
	// savepoint.Options.Shared, so every access to a machine costs an extra round trip. While they
	// have the shard open, a process without Shared gets engine.ErrLocked. Default false: one
	// process at a time owns the shard.
	Shared bool
	// ReadOnly opens an existing shard for reading only, regardless of who owns it or writes to it.
	// You must also set ReadOnly in savepoint.Options. Default false.
	ReadOnly bool
	// Lease is how long a process owns the shard after its latest write or renewal. If the process
	// dies, another one can take over after this time. It must be longer than the slowest write,
	// and longer than any network interruption that players should not notice. At least 1 second,
	// default 10 seconds. It has no effect with Shared or ReadOnly.
	Lease time.Duration
	// Wait is how long Open waits for a shard that is locked. The default is twice Lease, so that a
	// process that is restarted right after a crash can wait for its old lease to expire.
	// If Wait is negative, Open does not wait.
	Wait time.Duration
	// Addr is the address at which the shard's clients can reach this process. OwnerOf returns it
	// to the gateway; the engine itself does not use it. Default "".
	Addr string
	// Timeout is how long a call waits while the database is unreachable or hangs. The call then
	// returns an error that matches engine.ErrUnavailable, and the next call tries again. A request
	// always gets one second, and a write gets another for each MiB. Timeout does not interrupt a
	// write or a search that the server is working on, or a read that makes progress. Default 30
	// seconds.
	//
	// Timeout also limits how long Open waits for its first connection, including when the server
	// has no free connections. If the URL's connect_timeout (5 seconds by default) is longer than
	// Timeout, Open waits up to connect_timeout for the server to respond.
	Timeout time.Duration
	// MaxStep is the maximum size of a step in bytes. All other writes wait while a large step is
	// being sent. With Shared, other processes interrupt a step that takes more than 10 seconds to
	// send. At most 256 MiB, default 64 MiB.
	MaxStep int
	// AcceptLoss lets Open accept a PostgreSQL server that has fsync or synchronous_commit off.
	// Such a server may lose acknowledged writes when its host fails. By default, Open rejects such
	// a server, and the engine's connections keep synchronous_commit on even if it is later turned
	// off on the server. Some hosted services need AcceptLoss although they lose nothing, because
	// they replace fsync with storage of their own. Check that synchronous_commit is on there.
	AcceptLoss bool
	// Password supplies the password for each new connection, in place of the one in the URL.
	// Connections that several engines share use the source of the engine that was opened last and
	// is still open. Default nil.
	Password PasswordSource
}

const (
	defaultShard   = "savepoint"
	defaultLease   = 10 * time.Second
	defaultTimeout = 30 * time.Second
	defaultMaxStep = 64 << 20
	maxMaxStep     = 256 << 20
	maxShard       = 63 // maximum length of an identifier, in bytes
)

// complete replaces zero values with the defaults, and returns an error if a value is invalid.
func (o *Options) complete() error {
	if o.Shard == "" {
		o.Shard = defaultShard
	}
	if o.Lease == 0 {
		o.Lease = defaultLease
	}
	if o.Wait == 0 {
		o.Wait = 2 * o.Lease
	}
	if o.Timeout == 0 {
		o.Timeout = defaultTimeout
	}
	if o.MaxStep == 0 {
		o.MaxStep = defaultMaxStep
	}
	switch {
	case len(o.Shard) > maxShard || strings.ContainsAny(o.Shard, "\x00$"):
		return fmt.Errorf("invalid Options.Shard %q: use a name of at most %d bytes, without zero bytes or $", o.Shard, maxShard)
	case strings.HasPrefix(o.Shard, "pg_"):
		return fmt.Errorf("invalid Options.Shard %q: PostgreSQL reserves names that start with pg_", o.Shard)
	case o.Shared && o.ReadOnly:
		return errors.New("cannot set both Options.Shared and Options.ReadOnly: Shared is only for engines that write")
	case o.Lease < time.Second:
		return fmt.Errorf("Options.Lease is %v: use at least 1s", o.Lease)
	case o.Timeout < 0:
		return fmt.Errorf("Options.Timeout is %v: use a positive duration, or 0 for the default", o.Timeout)
	case o.MaxStep < 1<<20 || o.MaxStep > maxMaxStep:
		return fmt.Errorf("Options.MaxStep is %d: use %d to %d bytes, or 0 for the default", o.MaxStep, 1<<20, maxMaxStep)
	}
	return nil
}
