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

// findLimits lowers the options to the limits of the client and the cluster. No request reports
// those limits, so it probes them with transactions that have no effect and are rejected if they
// are too large.
func (s *store) findLimits(ctx context.Context) (err error) {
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

// takes reports whether a transaction with these operations is accepted. They are not executed,
// because they are placed in the Else branch of a transaction that always succeeds.
func (s *store) takes(ctx context.Context, ops []clientv3.Op) (bool, error) {
	_, err := s.ask(ctx, []clientv3.Op{clientv3.OpGet(s.at(ownerKey), clientv3.WithKeysOnly())}, ops)
	if errors.Is(err, engine.ErrTooLarge) {
		return false, nil
	}
	return err == nil, err
}

// most returns the largest number up to want for which works returns true, searching in increments
// of step. It returns an error if even least does not work.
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

// refused handles a transaction that the cluster rejected as too large. out contains the results of
// its steps. If it combined several steps, refused lowers the limit for the next transaction and
// returns 0; this member may have lower limits than the one that was probed. Otherwise it fails the
// step, and returns the number of steps that now have a result.
func (s *store) refused(t *txn, out []engine.Result, why error) (n int) {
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
