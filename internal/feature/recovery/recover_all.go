package recovery

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// AllOptions configures [RecoverAll]. It mirrors RecoverAllOptions of the root package, which
// documents the fields.
type AllOptions struct {
	Kinds         []string
	Since, Until  time.Time
	Workers       int
	Partial       bool
	AcceptReplays bool
	DryRun        bool
	Warm          bool
	Progress      func(done, total int)
}

// RecoverAll implements DB.RecoverAll: it rebuilds every selected machine once, and recovers or
// quarantines those that fail. It returns an error only if it cannot continue.
func RecoverAll(ctx context.Context, db *core.DB, o AllOptions) (*report.RecoverAll, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	if err := db.Callbacks.Check(); err != nil { // The workers could not detect a nested call.
		return nil, savepoint.Outwardf("recover all: %w", err)
	}
	start := time.Now()
	kinds, err := db.Kinds.Named(o.Kinds)
	if err != nil {
		return nil, err
	}
	r := &AllRecoverer{DB: db, Options: o}
	machines, err := r.machines(ctx, kinds)
	if err != nil {
		return nil, savepoint.Outwardf("recover all: %w", err)
	}
	rep := &report.RecoverAll{}
	err = r.Rebuild(ctx, machines, rep)
	rep.Took = time.Since(start)
	if err != nil {
		return rep, savepoint.Outwardf("recover all: %w", err)
	}
	return rep, nil
}

// MachineID names one machine.
type MachineID struct {
	Kind *core.Kind
	ID   string
}

// AllRecoverer holds the state of one RecoverAll call.
type AllRecoverer struct {
	DB      *core.DB
	Options AllOptions
}

// machines returns the machines of the given kinds whose latest record lies between Since and
// Until, and also every machine of those kinds whose head is corrupt.
func (r *AllRecoverer) machines(ctx context.Context, kinds []*core.Kind) (out []MachineID, err error) {
	since, until := r.Options.Since, r.Options.Until
	for _, k := range kinds {
		for h, err := range heads.Scan(ctx, r.DB.Engine, k.KeyOf(""), "", 0) {
			if err != nil {
				return nil, err
			}
			at := core.TimeOf(h.Head.Updated)
			tooEarly := !since.IsZero() && at.Before(since)
			tooLate := !until.IsZero() && at.After(until)
			inRange := !tooEarly && !tooLate
			if h.Err != nil || inRange {
				out = append(out, MachineID{k, h.ID})
			}
		}
	}
	return out, nil
}

// Rebuild checks the given machines and adds the results to rep.
func (r *AllRecoverer) Rebuild(ctx context.Context, machines []MachineID, rep *report.RecoverAll) error {
	db, o := r.DB, &r.Options
	workers := o.Workers
	if workers <= 0 {
		workers = runtime.GOMAXPROCS(0)
	}
	check := func(i int) (*report.Recover, error) {
		var one *report.Recover
		err := db.Callbacks.Run(func() (err error) { // Close may wait for it
			one, err = r.check(ctx, machines[i].Kind, machines[i].ID)
			return err
		})
		return one, err
	}
	count := func(_ int, one *report.Recover, err error) error {
		if err != nil {
			return err
		}
		rep.Machines++
		db.Metrics.CountChecked(one != nil && one.Status == report.Failed)
		switch {
		case one == nil || one.Status == report.Healthy:
			rep.Healthy++
		case one.Status == report.Failed:
			rep.Failed = append(rep.Failed, one)
		default:
			rep.Recovered++
			rep.Joint += one.Joint
		}
		return savepoint.ReportProgress(o.Progress, rep.Machines, len(machines))
	}
	return parallel.Do(ctx, workers, len(machines), check, count)
}

// check rebuilds one machine. If that fails, the machine is recovered if Partial allows it, and
// quarantined otherwise. A nil report means that the machine is healthy; an error means that
// RecoverAll cannot continue.
func (r *AllRecoverer) check(ctx context.Context, k *core.Kind, id string) (*report.Recover, error) {
	db := r.DB
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	if _, err := db.AwaitDurable(ctx, k, id); err != nil && ctx.Err() != nil {
		return nil, err
	}
	if r.Options.Warm {
		if m, err := db.Acquire(ctx, k.At(id), callback.Library); err == nil {
			db.Release(m)
			return nil, nil
		}
	}
	s, err := db.ReadState(ctx, k.At(id).After(engine.All))
	if err == nil {
		if len(s.Tried) > 0 {
			db.Log.Warn("the first attempt to rebuild a machine failed, so it was rebuilt from other data, such as an older snapshot: the machine is usable, but check it with Store.Verify",
				"kind", k.Name, "id", id, "attempt", s.Tried[0].String())
		}
		if !s.Head.Deleted {
			db.Unquarantine(k, id)
		}
		return nil, nil
	}
	if errors.Is(err, savepoint.ErrNotFound) { // it was purged concurrently
		return nil, nil
	}
	if !core.IsUnreadable(err) {
		return nil, err
	}
	partial := r.Options.Partial && core.IsDamaged(err)
	accept := r.Options.AcceptReplays && errors.Is(err, errs.ErrContradicted)
	if partial || accept {
		o := Options{Partial: partial, DryRun: r.Options.DryRun, Reason: record.BecauseRecoverAll}
		rep, err := recoverMachine(ctx, db, k, id, o, accept)
		if err == nil {
			return rep, nil
		}
	}
	_ = db.CannotLoad(k, id, err)
	rep := &report.Recover{
		Kind:   k.Name,
		ID:     id,
		To:     record.PointLatest,
		Status: report.Failed,
		Tried:  s.Tried,
		DryRun: r.Options.DryRun,
	}
	db.Hooks.Recovered(rep)
	return rep, nil
}
