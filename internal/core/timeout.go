package core

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// EngineTimeout applies the timeout of an [engine.Server] to calls that wait for the engine
// outside the engine: for the lease, in the write queue, or behind another call. When one call
// times out, those that wait behind it fail too, so that their timeouts do not add up.
//
// A nil *EngineTimeout, as a file has, sets no limit.
type EngineTimeout struct {
	length time.Duration
	err    error // matches ErrUnavailable

	// These hold when a read and a commit last timed out, or nil if the engine has responded since.
	read, commit atomic.Pointer[time.Time]

	mu        sync.Mutex   // guards Ack.stage
	withdrawn atomic.Int64 // the number of withdrawn writes that the committer has yet to skip
}

// A queueStage tells whether a queued write can still be withdrawn.
type queueStage uint8

const (
	stageQueued queueStage = iota
	stageSent
	stageWithdrawn
)

func newEngineTimeout(e engine.Engine) *EngineTimeout {
	t, ok := contract.As[engine.Server](e)
	if !ok || t.Timeout() <= 0 {
		return nil
	}
	return &EngineTimeout{
		length: t.Timeout(),
		err: fmt.Errorf("%w: the database has not responded for %v: try again later",
			savepoint.ErrUnavailable, t.Timeout()),
	}
}

// Now returns the current time, or the zero time if there is no limit to measure.
func (t *EngineTimeout) Now() (now time.Time) {
	if t != nil {
		now = time.Now()
	}
	return now
}

// over reports whether a call that began at start has used up the timeout.
func (t *EngineTimeout) over(start time.Time) bool {
	return t != nil && time.Since(start) >= t.length
}

// limit calls wait, which must return the cause of its context, and ends it after the timeout.
func (t *EngineTimeout) limit(ctx context.Context, wait func(context.Context) error) error {
	if t == nil {
		return wait(ctx)
	}
	limited, cancel := context.WithTimeoutCause(ctx, t.length, t.err)
	defer cancel()
	err := wait(limited)
	if errors.Is(err, t.err) {
		t.read.Store(new(time.Now()))
	}
	return err
}

// timedOut reports whether an engine call that began at start failed after a long wait.
func (t *EngineTimeout) timedOut(start time.Time, err error) bool {
	return errors.Is(err, savepoint.ErrUnavailable) && time.Since(start) >= t.length/2
}

// HideEngineTimeout calls next, one step of a stream. It hides a timeout of the engine, so that the
// stream repeats the step until the outage is over.
func (db *DB) HideEngineTimeout(ctx context.Context, next func() error) error {
	start := db.Timeout.Now()
	err := next()
	engineTimedOut := db.Timeout != nil && ctx.Err() == nil && db.Timeout.timedOut(start, err)
	if !engineTimedOut || db.Callbacks.Check() != nil {
		return err
	}
	return nil
}

// readEnded records the result of a read that began at start.
func (t *EngineTimeout) readEnded(ctx context.Context, start time.Time, err error) {
	switch {
	case t == nil:
	case err == nil:
		t.read.Store(nil)
	case ctx.Err() == nil && t.timedOut(start, err):
		t.read.Store(new(time.Now()))
	}
}

// commitEnded records the results of a commit that began at start.
func (t *EngineTimeout) commitEnded(start time.Time, results []engine.Result, err error) {
	if t == nil {
		return
	}
	timedOut := t.timedOut(start, err)
	for i := range results {
		timedOut = timedOut || t.timedOut(start, results[i].Err)
	}
	if timedOut {
		t.commit.Store(new(time.Now()))
	} else if err == nil {
		t.commit.Store(nil)
	}
}

// responded records that an outage has ended.
func (t *EngineTimeout) responded() {
	if t != nil {
		t.read.Store(nil)
		t.commit.Store(nil)
	}
}

// since returns an error if another call has timed out after start.
func (t *EngineTimeout) since(start time.Time) error {
	if t == nil {
		return nil
	}
	if happenedAfter(&t.read, start) || happenedAfter(&t.commit, start) {
		return t.err
	}
	return nil
}

func happenedAfter(event *atomic.Pointer[time.Time], start time.Time) bool {
	at := event.Load()
	return at != nil && at.After(start)
}

// Caused reports whether err means that a call stopped waiting because of t.
func (t *EngineTimeout) Caused(err error) bool { return t != nil && errors.Is(err, t.err) }

// send reports whether the committer may pass a step to the engine. If not, it marks the step's
// machines as failed.
func (t *EngineTimeout) send(s *step) bool {
	if t == nil {
		return true
	}
	if happenedAfter(&t.commit, s.ack.start) {
		t.advance(s.ack, stageWithdrawn)
	}
	sent := t.advance(s.ack, stageSent)
	if sent {
		return true
	}
	s.markFailed()
	t.withdrawn.Add(-1)
	return false
}

// awaitWithdrawn waits for the queued writes of a locked machine if one of them may have been
// withdrawn. Its caller was told that it had no effect, but the state in memory still includes it.
func (t *EngineTimeout) awaitWithdrawn(ctx context.Context, m *Machine) error {
	if t == nil || t.withdrawn.Load() == 0 {
		return nil
	}
	return m.AwaitQueued(ctx)
}

// withdrawLate waits for a queued write for at most the timeout. If the write has not been sent by
// then, it never will be, and withdrawLate returns an error. The Ack still resolves in queue order.
func (t *EngineTimeout) withdrawLate(ctx context.Context, a *Ack) error {
	a.group.Hurry()
	late := time.NewTimer(t.length)
	defer late.Stop()
	select {
	case <-a.group.Ran():
	case <-ctx.Done():
	case <-late.C:
		withdrawn := t.advance(a, stageWithdrawn)
		if withdrawn {
			return t.err
		}
	}
	return nil
}

// advance moves a write that is still queued to a stage, and reports whether it is in that stage.
func (t *EngineTimeout) advance(a *Ack, to queueStage) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a.stage == stageQueued {
		a.stage = to
		if to == stageWithdrawn {
			t.withdrawn.Add(1)
		}
	}
	return a.stage == to
}
