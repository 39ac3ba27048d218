package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/liap-tui/savepoint/engine"
)

// findLimits lowers MaxTxnOps and MaxRequestBytes in s.opt to what the client and the cluster
// accept. etcd has no request that reports those limits, so findLimits probes them with
// transactions of different sizes that have no effect.
func (s *shardEngine) findLimits(ctx context.Context) (err error) {
	s.opt.MaxTxnOps, err = most(defaultOps, s.opt.MaxTxnOps, 1, func(n int) (bool, error) {
		return s.takes(ctx, slices.Repeat([]clientv3.Op{clientv3.OpGet(s.at(ownerKey), clientv3.WithKeysOnly())}, n))
	})
	if errors.Is(err, engine.ErrTooLarge) {
		return fmt.Errorf("set the cluster's --max-txn-ops to at least %d: %w", defaultOps, err)
	}
	if err == nil && s.opt.MaxRequestBytes > defaultRequest {
		s.opt.MaxRequestBytes, err = most(1<<20, s.opt.MaxRequestBytes, 64<<10, func(n int) (bool, error) {
			return s.takes(ctx, []clientv3.Op{clientv3.OpPut(s.at(ownerKey), strings.Repeat("x", n-requestBytes))})
		})
		if errors.Is(err, engine.ErrTooLarge) {
			return fmt.Errorf("set the client's MaxCallSendMsgSize and the cluster's --max-request-bytes to at least %d: %w", 1<<20, err)
		}
	}
	s.joined = cost{s.opt.MaxTxnOps, s.opt.MaxRequestBytes}
	return err
}

// requestBytes is an upper bound on the overhead of a request with a single value.
const requestBytes = 2048

// takes reports whether the client and the cluster accept a transaction that is as large as ops.
// The operations are not executed, because they are placed in the Else branch of a transaction that
// always succeeds.
func (s *shardEngine) takes(ctx context.Context, ops []clientv3.Op) (bool, error) {
	_, err := s.ask(ctx, []clientv3.Op{clientv3.OpGet(s.at(ownerKey), clientv3.WithKeysOnly())}, ops)
	if errors.Is(err, engine.ErrTooLarge) {
		return false, nil
	}
	return err == nil, err
}

// most returns the largest n in the range [least, want] for which works(n) is true. It first tries
// n = want. If that fails, it does a binary search over least, least+step, least+2*step and so on.
// It returns an error if even n = least fails.
func most(least, want, step int, works func(n int) (bool, error)) (int, error) {
	if ok, err := works(want); ok || err != nil {
		return want, err
	}
	var failed error
	try := func(n int) bool {
		ok, err := works(n)
		failed = errors.Join(failed, err)
		return ok && err == nil
	}
	n := sort.Search((want-least)/step+1, func(i int) bool { return !try(least + i*step) })
	if n == 0 && failed == nil {
		failed = engine.ErrTooLarge
	}
	return least + (n-1)*step, failed
}

// refused handles a transaction that the cluster rejected as too large. That can happen despite
// findLimits, because members may have different limits. out contains the results of the
// transaction's steps, and why is the error to report.
//
// If the transaction combined several steps, refused lowers the size limit for combining steps and
// returns 0, so that the caller retries. Otherwise it fails the only step with that error, and
// returns the number of steps that now have a result.
func (s *shardEngine) refused(t *txn, out []engine.Result, why error) (n int) {
	joined := 0
	for i := range out {
		if out[i].Err == nil {
			joined, n = joined+1, i+1
		}
	}
	if joined > 1 {
		s.joined = cost{min(s.joined.ops, t.cost.ops/2), min(s.joined.bytes, t.cost.bytes/2)}
		return 0
	}
	out[n-1] = engine.Result{Err: why}
	return n
}
