package handover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
)

// ticks returns a channel that delivers a tick every d. Timeouts are counted in ticks, so that a
// process that was itself suspended blames neither its peer nor the application. Tests replace it.
var ticks = time.Tick

// afterTicks is like [time.AfterFunc], but a suspension of this process counts as at most one tick.
// The ticks are as long as in process.follow, which waits for half of d, so that suspensions cannot
// change which of the two waits ends first.
func afterTicks(d time.Duration, f func()) (stop func()) {
	tick := max(d/(2*beats), time.Millisecond)
	ctx, stop := context.WithCancel(context.Background())
	ticker := ticks(tick)
	go func() {
		for range d / tick {
			select {
			case <-ticker:
			case <-ctx.Done():
				return
			}
		}
		f()
	}()
	return stop
}

// call sends m and waits for the reply.
func (p *peer) call(ctx context.Context, m message, reply string, limit time.Duration) (message, error) {
	_ = p.send(m) // If the peer has disconnected, await reports why.
	return p.await(ctx, reply, limit)
}

// await waits up to limit for a message of the type want. The peer must send heartbeats during the
// wait: await kills a peer that is silent for p.timeout. See awaitWith.
func (p *peer) await(ctx context.Context, want string, limit time.Duration) (message, error) {
	return p.awaitWith(ctx, want, p.timeout, limit, nil)
}

// awaitWith waits for a message of the type want. It passes all other messages to the function
// other, which may be nil. It kills the peer if the peer sends nothing for the duration silence, or
// does not send the wanted message within limit.
//
// The error matches errGone if the peer has exited or was killed, and errHung if the peer cannot be
// killed.
func (p *peer) awaitWith(ctx context.Context, want string, silence, limit time.Duration, other func(message)) (message, error) {
	tick := max(silence/beats, time.Millisecond)
	ticker := ticks(tick)
	var silent, waited time.Duration
	for silent < silence && waited < limit {
		select {
		case m, ok := <-p.messages:
			switch {
			case !ok || m.Type == msgError:
				return m, p.failure(m)
			case m.Type == want:
				return m, nil
			case other != nil:
				other(m)
			}
			silent = 0
		case <-ticker:
			silent, waited = silent+tick, waited+tick
		case <-ctx.Done():
			return message{}, context.Cause(ctx)
		}
	}
	if err := p.kill(); err != nil {
		return message{}, fmt.Errorf("process %d %w and cannot be killed (%w): stop it yourself", p.pid, errHung, err)
	}
	return message{}, fmt.Errorf("process %d did not send %q within %v, so it was killed and %w", p.pid, want, waited, errGone)
}

// kill ends the peer's process, which releases the file's lock, and waits for it to disconnect.
func (p *peer) kill() error {
	if p.pid <= 0 || p.pid == os.Getpid() {
		return errors.New("the other process's PID is unknown, or is the same as this process's PID")
	}
	process, err := os.FindProcess(p.pid)
	if err != nil {
		return err
	}
	defer process.Release()
	if p.gone.Err() != nil { // The PID may already belong to another process.
		return nil
	}
	if err := process.Kill(); err != nil {
		return err
	}
	timeout := make(chan struct{})
	defer afterTicks(p.timeout, func() { close(timeout) })()
	for {
		select {
		case _, ok := <-p.messages:
			if !ok {
				return nil
			}
		case <-timeout:
			return fmt.Errorf("sent SIGKILL to the other process and waited %v, but it is still connected to the handover socket", p.timeout)
		}
	}
}
