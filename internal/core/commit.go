package core

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/histogram"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// The committer performs the second half of every write: it takes groups of steps from the queue,
// makes them durable and resolves their acks. It accesses the database only through commitEnv.
//
//  1. It runs in one goroutine, and sends steps to the engine in queue order.
//  2. An ack resolves only after the engine's Commit of its entire group has returned. Acks resolve
//     in queue order.
//  3. A step that the engine rejects does not fail the rest of its group. Later steps that involve
//     one of its machines fail with ErrAborted until that machine is reloaded. If the cause was a
//     conflict with another process, the rejected step and those later steps can be retried.
//  4. If the engine reports that one particular step is in doubt, that step's machines are blocked
//     until they are reloaded. Other machines continue.
//  5. If an error leaves the outcome of an entire group unknown, nothing more is committed. The
//     steps of that group and all steps queued after it are in doubt. After a call of stop with
//     ErrLost, nothing more is committed either, but no step is in doubt.
//  6. The only part of a machine that it writes is commitState, and it takes no machine locks.
type committer struct {
	env     commitEnv
	stopped atomic.Pointer[error] // why commits have stopped
	since   atomic.Int64          // when the current commit began, in nanoseconds after began; 0 if there is none
	began   time.Time
	now     time.Time // when the current group was committed; a clock reading per write would be too slow

	// failedAt is when the engine last failed a step for a reason that affects every machine, or
	// nil if it has stored a step since.
	failedAt atomic.Pointer[time.Time]

	// Buffers for one group, reused by the next.
	live    []*step         // the group's steps that are sent to the engine
	steps   []engine.Step   // the engine steps for live; see step.engineSteps
	results []engine.Result // one for each of steps
}

// commitEnv holds the dependencies of a committer. None of the functions may be nil. Except for
// stopped, they are called only from the committer's goroutine.
type commitEnv struct {
	// commit makes steps durable, like Commit of [engine.Engine].
	commit func(steps []engine.Step, results []engine.Result) error
	// stopped is called once, from any goroutine, with the error that stops all writing.
	stopped func(cause error)
	// committed is called for each group that was sent to the engine, with its number of queued
	// steps and the time that the engine took.
	committed func(steps int, took time.Duration)
	// stored is called for each durable step, before its acks resolve. It must not retain the step.
	stored func(s *step, result *engine.Result)
	// resolving is called just before an ack resolves with err.
	resolving func(a *Ack, err error, now time.Time)
	// notify wakes the readers that are waiting for records, after all acks of a group have
	// resolved. It must not retain steps.
	notify func(steps []engine.Step, stopped bool)
	// machineOf returns the kind and ID of the machine with the given engine key.
	machineOf func(key string) (kind, id string, ok bool)

	timeout *EngineTimeout // may be nil
}

// commitState is the part of a machine that the committer updates. Its fields are atomic, because
// the committer takes no machine locks. The fields from durable to snapshots share one cache line,
// so that a write touches little memory.
type commitState struct {
	durable atomic.Uint64 // seq of the latest record on disk
	pos     atomic.Uint64 // position of that record
	pending atomic.Int32  // steps for this machine whose acks have not resolved
	failed  atomic.Bool   // a step was not stored, so memory is ahead of the engine and must be reloaded
	doubt   atomic.Bool   // it is unknown whether a step was stored
	raced   atomic.Bool   // the first failed step lost to another process; later steps can be retried

	// latest is the Ack of the latest queued step. The committer clears it when that step is
	// durable, and keeps it if the step fails.
	latest atomic.Pointer[Ack]

	memo      engine.Memo     // owned by the engine
	notStored atomic.Int32    // writes that were queued but not stored
	snapshots atomic.Int32    // snapshots that were stored
	writes    histogram.Small // time from the call until the write was stored

	dropped atomic.Pointer[Ack] // the latest failed write whose call did not wait for the disk
}

// commitGroup makes one group durable and resolves its acks in order. It calls release, which frees
// the group's queue slots, as soon as the engine returns.
func (c *committer) commitGroup(group []*step, release func()) {
	taken := time.Now()
	for _, s := range group {
		c.admit(s)
		// The wait that the caller has asked for is not part of the write's latency.
		if s.within > 0 {
			s.ack.start = s.ack.start.Add(min(s.within, taken.Sub(s.ack.start)))
		}
	}
	err := c.commit()
	release()
	c.now = time.Now()
	results := c.results
	for _, s := range group {
		if s.skipped != nil {
			c.fail(s, s.skipped, s.skippedInDoubt())
			continue
		}
		c.finish(s, s.result(results), err)
		results = results[s.engineSteps():]
	}
	c.env.notify(c.steps, c.stopped.Load() != nil)
	clear(c.live)
	clear(c.steps)
	clear(c.results)
	c.live = c.live[:0]
	c.steps = c.steps[:0]
	c.results = c.results[:0]
	for _, s := range group {
		s.free()
	}
}

// skippedInDoubt reports whether a skipped step is in doubt. It is if the committer had stopped,
// for any reason but ErrLost; see rule 5 of committer.
func (s *step) skippedInDoubt() bool {
	committerStopped := s.skipped != errEarlierFailed && s.skipped != errNotSent
	return committerStopped && !errors.Is(s.skipped, engine.ErrLost)
}

// admit adds a step to the group for the engine, or records why the step is skipped.
func (c *committer) admit(s *step) {
	if why := c.stopped.Load(); why != nil {
		s.skipped = *why
		return
	}
	if !c.env.timeout.send(s) {
		s.skipped = errNotSent
		return
	}
	if s.followsFailed() {
		s.skipped = errEarlierFailed
		s.markFailed() // Its other machines are now ahead of the engine.
		return
	}
	c.live = append(c.live, s)
	for i := range s.first {
		c.steps = append(c.steps, engine.Step{Writes: s.first[i : i+1]})
	}
	c.steps = append(c.steps, engine.Step{Writes: s.writes})
	for range s.engineSteps() {
		c.results = append(c.results, engine.Result{})
	}
}

// followsFailed reports whether an earlier write to one of the step's machines
// was not stored.
func (s *step) followsFailed() bool {
	for _, p := range s.parts {
		if p.machine.failed.Load() {
			return true
		}
	}
	return false
}

// followsRaced reports whether an earlier write to one of the step's machines lost to another
// process.
func (s *step) followsRaced() bool {
	for _, p := range s.parts {
		if p.machine.raced.Load() {
			return true
		}
	}
	return false
}

// markFailed records on each of the step's machines that a write was not stored.
func (s *step) markFailed() {
	for _, p := range s.parts {
		p.machine.failed.Store(true)
	}
}

// engineSteps is the number of engine steps that s takes.
func (s *step) engineSteps() int { return len(s.first) + 1 }

// commit sends the engine the steps that admit has collected. It stops the committer permanently if
// the engine's error leaves the outcome unknown, or means that the engine can store nothing more.
func (c *committer) commit() error {
	if len(c.live) == 0 {
		return nil
	}
	start := time.Now()
	c.since.Store(int64(start.Sub(c.began)) + 1)
	err := c.env.commit(c.steps, c.results)
	c.env.timeout.commitEnded(start, c.results, err)
	c.env.committed(len(c.live), time.Since(start))
	if err != nil {
		outcomeUnknown := !errors.Is(err, engine.ErrNothingStored)
		if outcomeUnknown || errors.Is(err, engine.ErrStopped) {
			c.stop(err)
		}
	}
	c.since.Store(0) // only after stop; see DB.stopWithFile
	return err
}

// stop ends all writing. It may be called from any goroutine.
func (c *committer) stop(cause error) {
	why := fmt.Errorf("commit: %w", cause)
	if c.stopped.CompareAndSwap(nil, &why) {
		c.env.stopped(cause)
	}
}

// finish resolves a step that was sent to the engine. result is what the engine
// returned for the step, groupErr what it returned for the group.
func (c *committer) finish(s *step, result *engine.Result, groupErr error) {
	affectsAll := groupErr != nil || errors.Is(result.Err, savepoint.ErrDiskFull)
	if affectsAll {
		c.failedAt.Store(new(c.now))
	} else if result.Err == nil && c.failedAt.Load() != nil {
		c.failedAt.Store(nil)
	}
	switch {
	case result.Err != nil && s.followsFailed() && !errors.Is(result.Err, savepoint.ErrInDoubt):
		c.fail(s, errEarlierFailed, false)
	case result.Err != nil:
		c.fail(s, result.Err, errors.Is(result.Err, savepoint.ErrInDoubt))
	case groupErr != nil:
		c.fail(s, groupErr, !errors.Is(groupErr, engine.ErrNothingStored))
	default:
		c.succeed(s, result)
	}
}

// result returns the engine's result for s. If the engine rejected one of the writes in s.first, it
// returns the result of the earliest such write instead. results must start with the results for s.
func (s *step) result(results []engine.Result) *engine.Result {
	for i := range s.first {
		if results[i].Err != nil {
			return &results[i]
		}
	}
	return &results[len(s.first)]
}

// succeed resolves a step that is durable.
func (c *committer) succeed(s *step, result *engine.Result) {
	took := c.now.Sub(s.ack.start)
	for i, p := range s.parts {
		p.machine.writes.Add(took)
		if n := len(s.writes[i].Snapshots); n > 0 {
			p.machine.snapshots.Add(int32(n))
		}
		p.machine.pos.Store(result.Pos[i])
		p.machine.durable.Store(p.seq)
		p.machine.pending.Add(-1)
	}
	if len(s.parts) == 1 {
		s.ack.head.Pos = result.Pos[0]
	}
	c.env.stored(s, result)
	c.resolve(s, nil)
	for _, p := range s.parts {
		p.machine.latest.CompareAndSwap(s.ack, nil)
	}
}

// fail resolves a step that was not stored, or whose outcome is unknown.
func (c *committer) fail(s *step, err error, doubt bool) {
	if !doubt {
		err = stoppedIfLost(err)
	}
	if doubt && len(s.writes) > 0 {
		write := token(s.writes[0].Machine, s.writes[0].Seq, s.ack.digest)
		err = savepoint.NewInDoubtError(write, err, c.stopped.Load() == nil, nil)
	}
	var conflict *engine.Conflict
	var raced bool // The step lost to another process, or follows one that did.
	if !doubt {
		conflict, raced = errors.AsType[*engine.Conflict](err)
	}
	if err == errEarlierFailed && s.followsRaced() {
		raced = true
	}
	s.ack.again = raced
	for _, p := range s.parts {
		if doubt {
			p.machine.doubt.Store(true)
		}
		if raced {
			p.machine.raced.Store(true)
		}
		if s.ack.op.async() {
			p.machine.dropped.Store(s.ack)
		} else if n := len(s.acks); n > 0 {
			p.machine.dropped.Store(s.acks[n-1])
		}
		p.machine.notStored.Add(1)
		p.machine.failed.Store(true)
		p.machine.pending.Add(-1)
	}
	if conflict != nil {
		kind, id, _ := c.env.machineOf(conflict.Machine)
		err = &savepoint.ConflictError{
			Kind:  kind,
			ID:    id,
			Want:  conflict.Want,
			Have:  conflict.Have,
			Other: conflict.Other,
		}
	}
	c.resolve(s, err)
}

// errEarlierFailed is the error for a step after an earlier write to one of its machines has
// failed.
var errEarlierFailed = fmt.Errorf("%w: a write queued before it failed", savepoint.ErrAborted)

// errNotSent is the error for a step that timed out in the queue.
var errNotSent = fmt.Errorf("%w: %w: the database did not respond to an earlier write: try again later",
	engine.ErrNothingStored, savepoint.ErrUnavailable)

// stoppedIfLost makes err match ErrStopped if another process has taken over the database.
func stoppedIfLost(err error) error {
	if errors.Is(err, engine.ErrLost) && !errors.Is(err, savepoint.ErrStopped) && !errors.Is(err, savepoint.ErrInDoubt) {
		return fmt.Errorf("%w: %w", savepoint.ErrStopped, err)
	}
	return err
}

// resolve resolves the acks of a step, the older ones first.
func (c *committer) resolve(s *step, err error) {
	for _, a := range s.acks {
		c.env.resolving(a, err, c.now)
		a.resolve(err)
	}
	c.env.resolving(s.ack, err, c.now)
	s.ack.resolve(err)
}
