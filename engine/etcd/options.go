package etcd

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Options configure Open. The zero value selects the defaults.
type Options struct {
	// Shard is the name of the database within the cluster. All keys of the shard start with this
	// name and a zero byte, so a cluster can hold many shards alongside other data. Default
	// "savepoint".
	Shard string
	// Shared lets several processes write to the shard concurrently. Every access to a machine then
	// costs an extra round trip. While one of them has the shard open, a process without Shared
	// cannot open it for writing. Default false: one process at a time owns the shard.
	Shared bool
	// ReadOnly opens an existing shard for reading only, regardless of who owns it or writes to it.
	// You must also set ReadOnly and Shared in savepoint.Options. Default false.
	ReadOnly bool
	// Lease is how long a process owns the shard after it last renewed its etcd lease. If the
	// process dies, another process can take over after this time. The cluster may grant a longer
	// lease than requested, because etcd's minimum is 1.5 times the election timeout. Lease must be
	// a whole number of seconds, at least 1; default 10 seconds. With Shared, it is how long a
	// process that has died keeps an owner out. It has no effect with ReadOnly.
	Lease time.Duration
	// Wait is how long Open waits for a shard that another process owns. The default is twice
	// Lease, so that a process that is restarted right after a crash can wait for its old lease to
	// expire. If Wait is negative, Open does not wait.
	Wait time.Duration
	// Addr is the address at which players can reach this process. The engine only publishes it: a
	// gateway can look it up with [OwnerOf] to route players to the shard's owner. Default "".
	Addr string
	// Timeout is how long a call keeps retrying while the cluster does not respond. The call then
	// returns an error that matches engine.ErrUnavailable, and the next call tries again. Timeout
	// does not apply to a write that may already have been stored: such a write is retried until
	// its outcome is known. Values below a second count as a second. Default 30 seconds.
	Timeout time.Duration
	// MaxTxnOps should equal the cluster's --max-txn-ops setting. It limits the number of machines
	// in one etcd transaction. It also limits the number of events, snapshots and machines in one
	// step, which the engine reports as Limits().MaxItems. If the cluster allows fewer operations,
	// Open detects that and uses the lower limit. The minimum is 128, which is the default both
	// here and in etcd.
	MaxTxnOps int
	// MaxRequestBytes should equal the cluster's --max-request-bytes setting. It limits the size in
	// bytes of one step, which the engine reports as Limits().MaxStep. For a value above 2 MiB,
	// also raise clientv3.Config.MaxCallSendMsgSize. If the cluster or the client has a lower
	// limit, Open detects that and uses the lower limit. The minimum is 1 MiB, and the default is
	// 1.5 MiB, as in etcd.
	MaxRequestBytes int
	// QuotaBackendBytes should equal the cluster's --quota-backend-bytes setting. It is needed only
	// before etcd 3.6, because older clusters do not report their quota. DB.Stats and DB.Health
	// treat the quota as the size of the disk. With the default of 0, the engine uses the quota
	// that the cluster reports, if any.
	QuotaBackendBytes int64
}

const (
	defaultShard   = "savepoint"
	defaultLease   = 10 * time.Second
	defaultTimeout = 30 * time.Second
	defaultOps     = 128
	defaultRequest = 1536 << 10
	maxShard       = 512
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
	if o.MaxTxnOps == 0 {
		o.MaxTxnOps = defaultOps
	}
	if o.MaxRequestBytes == 0 {
		o.MaxRequestBytes = defaultRequest
	}
	switch {
	case len(o.Shard) > maxShard || strings.ContainsRune(o.Shard, 0):
		return fmt.Errorf("invalid Options.Shard %q: use a name of at most %d bytes, without zero bytes", o.Shard, maxShard)
	case o.Shared && o.ReadOnly:
		return errors.New("cannot set both Options.Shared and Options.ReadOnly: Shared is only for engines that write")
	case o.Lease < time.Second || o.Lease%time.Second != 0:
		return fmt.Errorf("Options.Lease is %v: use a positive whole number of seconds", o.Lease)
	case o.Timeout < 0:
		return fmt.Errorf("Options.Timeout is %v: use a positive duration, or 0 for the default", o.Timeout)
	case o.MaxTxnOps < defaultOps:
		return fmt.Errorf("Options.MaxTxnOps is %d: the engine needs at least %d, which is etcd's default", o.MaxTxnOps, defaultOps)
	case o.MaxRequestBytes < 1<<20:
		return fmt.Errorf("Options.MaxRequestBytes is %d: the engine needs at least %d", o.MaxRequestBytes, 1<<20)
	case o.QuotaBackendBytes < 0:
		return fmt.Errorf("Options.QuotaBackendBytes is %d: use the cluster's --quota-backend-bytes, or 0", o.QuotaBackendBytes)
	}
	o.Timeout = max(o.Timeout, time.Second)
	return nil
}
