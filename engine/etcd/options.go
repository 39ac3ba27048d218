package etcd

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Options configure Open. The zero value selects the defaults.
type Options struct {
	// Shard is the name of the store in the cluster. All of its keys start with this name and a
	// zero byte, so a cluster can hold many shards alongside other data. Default "savepoint".
	Shard string
	// Shared lets several processes write to the shard concurrently. Each of them must set
	// savepoint.Options.Shared, and every access to a machine costs an extra round trip. Default
	// false: one process at a time owns the shard.
	Shared bool
	// ReadOnly opens an existing shard for reading only, regardless of who owns it or writes to it.
	// You must also set ReadOnly and Shared in savepoint.Options. Default false.
	ReadOnly bool
	// Lease is how long a process owns the shard after its latest renewal. If the process dies,
	// another one can take over after this time. The cluster may extend it, because its shortest
	// lease is 1.5 times its election timeout. It must be a whole number of seconds, at least 1;
	// default 10 seconds. It has no effect with Shared or ReadOnly.
	Lease time.Duration
	// Wait is how long Open waits for a shard that another process owns. The default is twice
	// Lease, so that a killed process can be restarted immediately. If Wait is negative, Open does
	// not wait.
	Wait time.Duration
	// Addr is the address at which the shard's clients can reach this process. OwnerOf returns it
	// to the gateway; the engine itself does not use it. Default "".
	Addr string
	// Timeout is how long a call keeps retrying while the cluster does not respond. The call then
	// returns an error that matches engine.ErrUnavailable, and the next call tries again. A write
	// that may have been stored is retried until its outcome is known. Default 30 seconds.
	Timeout time.Duration
	// MaxTxnOps is the cluster's --max-txn-ops. It limits the number of machines per transaction,
	// and the size of a step; see the engine's Limits.MaxItems. Open detects if the cluster allows
	// fewer operations. The minimum is 128, which is the default both here and in etcd.
	MaxTxnOps int
	// MaxRequestBytes is the cluster's --max-request-bytes. It limits the size of a step; see the
	// engine's Limits.MaxStep. Above 2 MiB, the client also needs a larger
	// clientv3.Config.MaxCallSendMsgSize. Open detects if the cluster or the client has a lower
	// limit. At least 1 MiB; default 1.5 MiB, as in etcd.
	MaxRequestBytes int
	// QuotaBackendBytes is the cluster's --quota-backend-bytes, for clusters before etcd 3.6, which
	// do not report it. Stats and Health use it as the size of the disk. Default 0: the value that
	// the cluster reports, or else unknown.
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
	return nil
}
