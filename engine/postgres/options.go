package postgres

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Options are the settings of Open. The zero value means the defaults.
type Options struct {
	// Shard is the name of the schema in the database that holds the store, at most 63 bytes without $.
	// Open creates it if it does not exist. Default "savepoint".
	Shard string
	// Shared lets several processes write to the shard at once. Each of them needs
	// savepoint.Options.Shared, and each use of a machine costs one more round trip. Default
	// false: one process at a time owns the shard.
	Shared bool
	// ReadOnly opens a shard that exists for reading only, whoever owns it or writes to it. The
	// program needs savepoint.Options.ReadOnly and Shared. Default false.
	ReadOnly bool
	// Lease is how long a process owns the shard after its newest write or renewal. If it
	// dies, another one may take the shard over after this time. It has to be longer than the
	// longest write, and than the interruptions of the network that players should not notice.
	// At least 1 second, default 10 seconds. It has no effect with Shared or ReadOnly.
	Lease time.Duration
	// Wait is how long Open waits for a shard that another process owns. Default twice the
	// Lease, so that a program that was killed can be started again at once. Below 0 = Open does not wait.
	Wait time.Duration
	// Addr is where the clients of the shard find this process. OwnerOf returns it to the
	// gateway. The engine does not use it. Default "".
	Addr string
	// Timeout is how long a call tries again while the database does not respond. After that it
	// returns an error that matches engine.ErrUnavailable, and the next call tries again. Open
	// waits as long for its first connection, also while the server has none left, and at least for
	// the connect_timeout of the URL (5 seconds). Default 30 seconds.
	Timeout time.Duration
	// MaxStep is the most bytes of one step. All writes wait while a large one is on its way.
	// At most 256 MiB, default 64 MiB.
	MaxStep int
	// AcceptLoss accepts a database that may lose acknowledged writes when its machine fails, because fsync
	// or synchronous_commit is off. Without it Open refuses such a database, and the engine's own connections keep
	// synchronous_commit on if it is switched off later. Default false.
	AcceptLoss bool
}

const (
	defaultShard   = "savepoint"
	defaultLease   = 10 * time.Second
	defaultTimeout = 30 * time.Second
	defaultMaxStep = 64 << 20
	maxMaxStep     = 256 << 20
	maxShard       = 63 // bytes of an identifier
)

// complete replaces zero values by the defaults, and returns an error for values that cannot be used.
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
		return fmt.Errorf("Options.Shard %q: a name of at most %d bytes without zero bytes and $ is needed", o.Shard, maxShard)
	case strings.HasPrefix(o.Shard, "pg_"):
		return fmt.Errorf("Options.Shard %q: PostgreSQL keeps names that start with pg_ for itself", o.Shard)
	case o.Shared && o.ReadOnly:
		return errors.New("Options.Shared and Options.ReadOnly exclude each other: what is read only does not write")
	case o.Lease < time.Second:
		return fmt.Errorf("Options.Lease is %v: at least 1s is needed", o.Lease)
	case o.Timeout < 0:
		return fmt.Errorf("Options.Timeout is %v: use a time above zero, or 0 for the default", o.Timeout)
	case o.MaxStep < 1<<20 || o.MaxStep > maxMaxStep:
		return fmt.Errorf("Options.MaxStep is %d: use %d to %d bytes, or 0 for the default", o.MaxStep, 1<<20, maxMaxStep)
	}
	return nil
}
