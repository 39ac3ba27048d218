package savepoint

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// RecoverAllOptions specify which machines RecoverAll rebuilds, and how.
type RecoverAllOptions struct {
	// Kinds lists the names of registered kinds. If it is empty, all registered kinds are included.
	Kinds []string
	// Since and Until are inclusive bounds on the time of a machine's latest record. The zero time
	// means no bound.
	Since, Until time.Time
	// Workers is the number of machines that are rebuilt concurrently. Default: the number of
	// processors.
	Workers int
	// Partial restores a machine that cannot be rebuilt to the longest valid prefix of its log, as
	// RecoverOptions.Partial does.
	Partial bool
	// DryRun writes nothing.
	DryRun bool
	// Warm keeps the machines in memory, so that their first use does not wait for the disk. If
	// they do not all fit in the cache, later ones evict earlier ones.
	Warm bool
	// Progress is called after each machine, from one goroutine at a time.
	Progress func(done, total int)
}

// RecoverAll rebuilds every machine once, and quarantines those that cannot be rebuilt. It returns
// an error only if it cannot continue; the results for individual machines are in the report.
func (db *DB) RecoverAll(ctx context.Context, o RecoverAllOptions) (*report.RecoverAll, error) {
	if db.closed.Load() {
		return nil, ErrClosed
	}
	if err := db.callbacks.Check(); err != nil { // The workers could not detect a nested call.
		return nil, outwardf("recover all: %w", err)
	}
	start := time.Now()
	kinds, err := db.kinds.named(o.Kinds)
	if err != nil {
		return nil, err
	}
	r := &allRecoverer{db: db, opt: o}
	machines, err := r.machines(ctx, kinds)
	if err != nil {
		return nil, outwardf("recover all: %w", err)
	}
	rep := &report.RecoverAll{}
	err = r.rebuild(ctx, machines, rep)
	rep.Took = time.Since(start)
	if err != nil {
		return rep, outwardf("recover all: %w", err)
	}
	return rep, nil
}

// machineID names one machine.
type machineID struct {
	kind *kind
	id   string
}

// allRecoverer holds the state of one RecoverAll call.
type allRecoverer struct {
	db  *DB
	opt RecoverAllOptions
}

// machines returns the machines of the given kinds whose latest record lies between Since and
// Until, and also every machine of those kinds whose head is corrupt.
func (r *allRecoverer) machines(ctx context.Context, kinds []*kind) (out []machineID, err error) {
	since, until := r.opt.Since, r.opt.Until
	for _, k := range kinds {
		for h, err := range heads.Scan(ctx, r.db.eng, k.keyOf(""), "", 0) {
			if err != nil {
				return nil, err
			}
			at := stored(h.Head.Updated)
			if h.Err != nil || (since.IsZero() || !at.Before(since)) && (until.IsZero() || !at.After(until)) {
				out = append(out, machineID{k, h.ID})
			}
		}
	}
	return out, nil
}

// rebuild checks the given machines and adds the results to rep.
func (r *allRecoverer) rebuild(ctx context.Context, machines []machineID, rep *report.RecoverAll) error {
	db, o := r.db, &r.opt
	workers := o.Workers
	if workers <= 0 {
		workers = runtime.GOMAXPROCS(0)
	}
	return parallel.Do(ctx, workers, len(machines), func(i int) (*report.Recover, error) {
		var one *report.Recover
		err := db.callbacks.Run(func() (err error) { // Close may wait for it
			one, err = r.check(ctx, machines[i].kind, machines[i].id)
			return err
		})
		return one, err
	}, func(_ int, one *report.Recover, err error) error {
		if err != nil {
			return err
		}
		rep.Machines++
		db.metrics.checked.Add(1)
		switch {
		case one == nil || one.Status == report.Healthy:
			rep.Healthy++
		case one.Status == report.Failed:
			db.metrics.lost.Add(1)
			rep.Failed = append(rep.Failed, one)
		default:
			rep.Recovered++
		}
		return reportProgress(o.Progress, rep.Machines, len(machines))
	})
}

// check rebuilds one machine. If that fails, the machine is recovered if Partial allows it, and
// quarantined otherwise. A nil report means that the machine is healthy; an error means that
// RecoverAll cannot continue.
func (r *allRecoverer) check(ctx context.Context, k *kind, id string) (*report.Recover, error) {
	db := r.db
	if db.closed.Load() {
		return nil, ErrClosed
	}
	if _, err := db.awaitDurable(ctx, k, id); err != nil && ctx.Err() != nil {
		return nil, err
	}
	if r.opt.Warm {
		if m, err := db.acquire(ctx, k.at(id), callback.Library); err == nil {
			db.release(m)
			return nil, nil
		}
	}
	s, _, tried, err := db.rebuild(ctx, k, id, engine.All, 0)
	if err == nil {
		if len(tried) > 0 {
			db.log.Warn("the first attempt to rebuild a machine failed, so it was rebuilt from other data, such as an older snapshot: the machine is usable, but check it with Store.Verify", "kind", k.name, "id", id, "attempt", tried[0].String())
		}
		if !s.head.Deleted {
			db.quarantine.remove(k, id)
		}
		return nil, nil
	}
	if errors.Is(err, ErrNotFound) { // it was purged concurrently
		return nil, nil
	}
	if !unreadable(err) {
		return nil, err
	}
	if r.opt.Partial && damaged(err) {
		rep, err := db.recoverMachine(ctx, k, id, RecoverOptions{Partial: true, DryRun: r.opt.DryRun, Reason: record.BecauseRecoverAll})
		if err == nil {
			return rep, nil
		}
	}
	_ = db.cannotRebuild(k, id, err)
	rep := &report.Recover{Kind: k.name, ID: id, To: record.PointLatest, Status: report.Failed, Tried: tried, DryRun: r.opt.DryRun}
	db.hooks.recovered(rep)
	return rep, nil
}

// reportProgress calls the caller's Progress function, if any, and converts a panic into an error.
func reportProgress(progress func(done, total int), done, total int) (err error) {
	if progress == nil {
		return nil
	}
	defer guard("Progress", &err)
	progress(done, total)
	return nil
}
