package offsite

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/remote/startup"
)

// An admission carries out the steps of a startup.Machine, which makes all decisions.
type admission struct {
	*Site
	// verify does the step Verify. It lists the backup through l, and asks l whether that listing
	// was complete.
	verify func(ctx context.Context, l *listing) error
	// failed, if set, is called when a step has failed although the server may accept moves.
	failed func(error)

	began  time.Time
	record leaseRecord // of the latest Read
	readAt time.Time   // when that began
	former leaseRecord // the latest record that another process has written
	warned bool        // of a holder

	deciding sync.Mutex
	machine  *startup.Machine
}

func (s *Site) newAdmission(heldLast, optional bool) *admission {
	config := startup.Config{Leased: s.lease != nil, HeldLast: heldLast, Optional: optional, Wait: s.wait}
	return &admission{Site: s, began: time.Now(), machine: startup.New(config)}
}

// reportSilence calls Machine.Silence, and reports whether the server may accept moves. It may be
// called while run is running.
func (a *admission) reportSilence() bool {
	a.deciding.Lock()
	defer a.deciding.Unlock()
	a.machine.Silence()
	return a.machine.Serving()
}

// run returns nil when the server may write to the backup. It then holds the lease, if it uses one.
func (a *admission) run(ctx context.Context) error {
	step := startup.Read
	for {
		err := a.do(ctx, step)
		if ctx.Err() != nil && err != nil {
			return context.Cause(ctx)
		}
		a.deciding.Lock()
		if now := time.Since(a.began); step == startup.Read && err == nil {
			a.machine.Read(now, a.latestLease())
		} else {
			a.machine.Done(now, resultOf(step, err))
		}
		next := a.machine.Step()
		reason := a.machine.Reason()
		serving := a.machine.Serving()
		a.deciding.Unlock()

		switch {
		case next == startup.Join:
			a.noteHeld(step)
			return nil
		case next == startup.Refuse:
			return a.explain(reason, err)
		case serving && reason == startup.Unchanged && step == startup.Read:
			a.failed(a.explain(reason, nil))
		case serving && err != nil && resultOf(step, err) != startup.Changed:
			a.failed(err)
		}
		step = next
	}
}

func (a *admission) do(ctx context.Context, step startup.Step) error {
	if step == startup.Pause {
		return pace.Rest(ctx, min(a.gate.mine.Lasts/30, time.Second))
	}
	if err := a.checkMounted(); err != nil {
		return err
	}
	switch step {
	case startup.Read:
		return a.read(ctx)
	case startup.Probe:
		return a.probe(ctx)
	case startup.Challenge:
		r := a.record
		r.Challenged = true
		return a.leaseWriteError(a.gate.swap(ctx, r.version, r))
	case startup.Verify:
		l := &listing{Target: a.target}
		if a.record.Free { // In a lease that is held, End is only waiting to be passed on.
			l.end = a.record.End
		}
		return a.verify(ctx, l)
	default:
		mine := &a.gate.mine
		if a.record.Holder != mine.Holder {
			mine.Term = a.record.Term + 1
			mine.End = a.record.End
		}
		return a.leaseWriteError(a.gate.write(ctx, a.record.version))
	}
}

// leaseWriteError returns the error to report for a write of the lease. A server without a lease
// has to work with an object store that has no conditional writes, so for that server a permanent
// error counts as a rejected condition.
func (a *admission) leaseWriteError(err error) error {
	if a.lease == nil && permanent(err) {
		return backup.ErrChanged
	}
	return err
}

// read does the step Read.
func (a *admission) read(ctx context.Context) error {
	began := time.Now()
	r, err := a.gate.read(ctx)
	if a.lease == nil && permanent(err) && !errors.Is(err, engine.ErrNewer) {
		r, err = leaseRecord{}, nil // The object is not a lease, or only the backup may be read.
	}
	if err != nil {
		return adviseNoLease(err)
	}
	a.record = r
	a.readAt = began
	holder := a.gate.holder(&r)
	if holder != startup.Self && holder != startup.Nobody {
		a.former = r
	}
	if holder == startup.Stranger && a.heldLast {
		a.removeLeaseFile()
		a.heldLast = false
	}
	otherServer := holder == startup.Stranger || holder == startup.SameDisk
	if otherServer && !r.Free && !a.warned {
		a.log.Warn("another server holds the backup's lease: waiting to see whether it is still running", "host", r.Host, "backup", a.Location())
		a.warned = true
	}
	return nil
}

// latestLease returns the latest record in the terms of package startup.
func (a *admission) latestLease() startup.Lease {
	r := &a.record
	if r.version == "" {
		return startup.Lease{}
	}
	return startup.Lease{
		Holder: a.gate.holder(r), Version: r.version, Beat: fmt.Sprint(r.Holder, r.Beat),
		Free: r.Free, Challenged: r.Challenged, Lasts: r.Lasts,
	}
}

// otherWriter reports whether a server on another disk was the last to hold the lease.
func (a *admission) otherWriter() bool {
	return a.lease != nil && a.former.version != "" && a.former.LeaseFileID != a.lease.mine.LeaseFileID
}

// resultOf classifies the error of a step for the startup.Machine.
func resultOf(step startup.Step, err error) startup.Result {
	writesLease := step == startup.Challenge || step == startup.Take
	switch {
	case err == nil:
		return startup.OK
	case writesLease && errors.Is(err, backup.ErrChanged):
		return startup.Changed
	case errors.Is(err, errUnlisted):
		return startup.Unlisted
	case refused(err):
		return startup.Rejected
	case permanent(err):
		return startup.Denied
	}
	return startup.Unreachable
}

// noteHeld records that this process has the lease. last is the step that has shown it.
func (a *admission) noteHeld(last startup.Step) {
	if a.lease == nil {
		return
	}
	if last != startup.Take {
		a.lease.confirmAt(a.readAt)
	}
	if a.otherWriter() {
		a.log.Warn("this server has taken over the backup's lease; if it is not meant to replace that host, stop it and give it a backup URL of its own",
			"from", a.former.Host, "released", a.former.Free, "backup", a.Location())
	}
}

// explain returns the error for a reason. err is that of the latest step.
func (a *admission) explain(reason startup.Reason, err error) error {
	switch {
	case reason == startup.Locked && a.record.Free:
		return fmt.Errorf("%w: a server on %q has used this backup since this one did: restart this server, which then compares its file with the backup", engine.ErrLocked, a.record.Host)
	case reason == startup.Locked:
		return fmt.Errorf("%w: a server on %q is using this backup: stop that server, or give this one a backup URL of its own", engine.ErrLocked, a.record.Host)
	case reason == startup.Unchanged:
		return adviseNoLease(fmt.Errorf("%w: the object store rejects each change of the lease although no other server has changed it", errors.ErrUnsupported))
	}
	return err
}
