package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

const maxKey = 1024

const raiseLimits = "raise etcd.Options.MaxRequestBytes (for bytes) or MaxTxnOps (for items), and the matching limits of the cluster and the client"

// Limits implements engine.Engine.
func (s *shardEngine) Limits() engine.Limits {
	return engine.Limits{AtomicAcross: true, MaxStep: s.opt.MaxRequestBytes / 6 * 5, MaxItems: s.opt.MaxTxnOps - 32, MaxKey: maxKey}
}

// CheckLimits is like Limits().Check, but does not count the restored events and dropped snapshots
// of a write with Restore as items: they are stored in blocks, and removed in ranges. Nor does it
// count the bytes of unchanged events.
func (s *shardEngine) CheckLimits(step *engine.Step) error {
	limits, restored := s.Limits(), 0
	counted := engine.Step{Writes: slices.Clone(step.Writes)}
	for i := range counted.Writes {
		if w := &counted.Writes[i]; len(w.Restore) > 0 {
			w.Restore = changedEvents(w)
			limits.MaxItems += len(w.Restore) + len(w.Drop)
			restored += len(w.Restore)
		}
	}
	err := limits.Check(&counted)
	if err != nil && restored > 0 {
		return fmt.Errorf("cannot rewrite %d records of the log in one etcd transaction: %w: %s", restored, err, raiseLimits)
	}
	return err
}

// Commit implements engine.Engine. A group is split into as many consecutive transactions as it
// needs.
func (s *shardEngine) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	return s.write(ctx, func(ctx context.Context) error {
		for at := 0; at < len(steps); {
			n, err := s.commitSome(ctx, steps[at:], out[at:])
			if err != nil && at == 0 && errors.Is(err, engine.ErrNothingStored) {
				clear(out)
				return err
			}
			if err != nil {
				refuse(out[at:at+n], err)
				refuse(out[at+n:], notAttempted(err))
				return nil
			}
			at += n
		}
		return nil
	})
}

// notAttempted returns the error for the steps that follow a transaction that failed with why.
func notAttempted(why error) error {
	if !errors.Is(why, engine.ErrNothingStored) {
		why = nothingStored(engine.ErrUnavailable)
	}
	return fmt.Errorf("this write was not attempted, because an earlier write in the same commit failed: %w", why)
}

func refuse(out []engine.Result, err error) {
	for i := range out {
		out[i] = engine.Result{Err: err}
	}
}

// write calls fn while holding s.mu, with a context that Close also cancels. If the engine is
// closed, is read-only or has lost the shard, write returns an error instead.
func (s *shardEngine) write(ctx context.Context, fn func(context.Context) error) error {
	within, end, err := s.begin(ctx)
	if err != nil {
		return nothingStored(err)
	}
	defer end()
	if s.opt.ReadOnly {
		return nothingStored(engine.ErrReadOnly)
	}
	if err := s.lock(within); err != nil {
		return nothingStored(err)
	}
	defer s.unlock()
	if s.lease != nil && s.lease.isLost() {
		return errLost
	}
	return fn(within)
}

// commitSome stores the first n steps in one transaction, where n is as many as fit, and writes
// their results to out. If it returns an error, the error applies to the first n steps.
func (s *shardEngine) commitSome(ctx context.Context, steps []engine.Step, out []engine.Result) (n int, err error) {
	machines := machinesOf(steps)
	if err := s.yield(ctx, machines); err != nil {
		return len(steps), err
	}
	for {
		if err := s.look(ctx, machines); err != nil {
			return len(steps), nothingStored(err)
		}
		t := s.newTxn()
		for n = 0; n < len(steps); n++ {
			out[n] = engine.Result{}
			fits, err := t.add(ctx, &steps[n], &out[n])
			if err != nil {
				return len(steps), err
			}
			if !fits {
				break
			}
		}
		// Every step was rejected, based on the cache. Check that the cache is still current.
		if len(t.changes) == 0 {
			if same, err := s.compare(ctx); same || err != nil {
				return n, err
			}
			if err := s.awaitTurn(ctx, machines); err != nil {
				return len(steps), err
			}
			continue
		}
		stored, err := s.transact(ctx, t)
		if errors.Is(err, engine.ErrTooLarge) {
			n = s.refused(t, out[:n], err)
			if n == 0 {
				continue
			}
			return n, nil
		}
		if stored || err != nil {
			return n, err
		}
	}
}

func machinesOf(steps []engine.Step) []string {
	machines := make([]string, 0, len(steps))
	for i := range steps {
		for j := range steps[i].Writes {
			machines = append(machines, steps[i].Writes[j].Machine)
		}
	}
	return machines
}
