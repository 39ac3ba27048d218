package handover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// killGrace is how long the old process waits, after the new process's timeout, before it kills the
// new process. This gives the new process time to close the file and exit by itself.
const killGrace = time.Second

// errCloseHandler interrupts DB.Shutdown after its slow work, so that the handler's Close method
// runs outside of it. That method may close the database, which would wait for Shutdown.
var errCloseHandler = errors.New("the handler must be closed first")

// handOver runs the rest of the protocol as the old process, once next has asked for the file. If
// the handover fails and this process serves again, p.term is non-nil afterwards.
func (p *process) handOver(ctx context.Context, next successor) error {
	defer next.stopBeating()
	p.step("asked")
	restoreLeaseFile := offsite.KeepLeaseFile(atomicfile.Abs(p.Path))
	closed, err := p.release(next)
	if err != nil {
		p.Logger.Warn("handover: a new process did not take over; this process continues as before", "pid", next.pid, "reason", err)
		next.fail(err)
		return nil
	}
	defer next.close()
	limit := next.timeout + killGrace
	serving, err := next.awaitWith(context.Background(), msgServing, limit, limit, nil)
	if err != nil {
		p.Logger.Error("handover: the new process failed; reopening the database file to resume serving in this process", "pid", next.pid, "reason", err)
		next.close()
		if err := restoreLeaseFile(); err != nil {
			p.Logger.Warn("handover: cannot restore the .lease file, so this process has to wait for its own lease to expire", "error", err)
		}
		return p.takeBack(ctx, closed, next.timeout)
	}
	p.step("replaced")
	p.closeControl(false)
	p.front.leave(ctx, &forwarder{p, next.peer, serving.Adopts}, next.peer, 3*next.timeout, p.peers.Wait)
	<-closed
	p.Logger.Info("handover: handed over", "to", next.pid)
	return nil
}

// release passes the listener to next, waits for the running requests, and closes the database
// file. The returned channel is closed once the continuous backup has finished too. After an error,
// this process is serving as before.
func (p *process) release(next successor) (closed <-chan struct{}, err error) {
	var socket passable
	if next.wantsListener {
		socket = p.front.listener
	}
	if err := next.sendWith(message{Type: msgAccepted}, socket); err != nil {
		return nil, err
	}
	p.step("sent listener")

	t := p.term
	outcome, done := make(chan error, 1), make(chan struct{})
	var called, released bool
	var refused error
	var paused time.Time
	stop := func() {
		if err := t.stop(); err != nil {
			p.Logger.Error("handover: stopping the application failed; the handover continues", "error", err)
		}
		p.step("drained")
	}
	leaving := succession.Leaving{
		NewRules: next.newRules,
		Canceled: func(why error) { // next then exits, and handOver takes the file back.
			_ = next.send(message{Type: msgError, Error: why.Error()})
		},
		LastCall: func() error {
			called = true
			p.step("prepared")
			paused, refused = p.drain(next)
			if refused != nil {
				return refused
			}
			if _, ok := t.handler.(io.Closer); ok {
				return errCloseHandler
			}
			stop()
			return nil
		},
		Released: func() {
			released = true
			p.step("closed")
			heads := bridge.Of(t.db).ComparedHeads()
			_ = next.send(message{Type: msgReleased, Heads: heads}) // handOver notices if next is gone.
			outcome <- nil
			p.Logger.Debug("handover: step", "step", "released", "paused", time.Since(paused))
		},
	}
	go func() {
		defer close(done)
		limit := 2*next.timeout + closeTimeout
		err := shutdownLeaving(t.db, limit, leaving)
		if errors.Is(err, succession.ErrUnstored) {
			refused = err
		} else if !called { // The application has closed the database itself.
			err = errors.Join(err, leaving.LastCall())
		}
		if errors.Is(err, errCloseHandler) {
			stop()
			leaving.Prepared, leaving.LastCall = true, nil
			err = shutdownLeaving(t.db, limit, leaving)
		}
		if refused != nil {
			outcome <- refused
			return
		}
		if err != nil {
			p.Logger.Warn("handover: closing the database in the old process failed; the handover continues", "error", err)
		}
		if !released {
			leaving.Released()
		}
		p.step("finished")
		_ = next.send(message{Type: msgFinished}) // See above.
	}()
	if err := <-outcome; err != nil {
		return nil, err
	}
	p.term = nil
	return done, nil
}

// drain holds back new requests and waits for the running ones. The result paused is the time from
// which requests have been held back. If next exits in the meantime, drain resumes serving and
// returns an error.
func (p *process) drain(next successor) (paused time.Time, err error) {
	g := &p.front.gate
	ctx, cancel := context.WithTimeout(next.gone, next.timeout)
	defer cancel()
	for limit := p.Drain; next.gone.Err() == nil; limit *= 2 {
		g.awaitSlow(ctx, p.Drain) // These include the requests that outlasted the previous pause.
		paused = time.Now()
		if next.wantsListener {
			p.front.stopAccepting()
		}
		g.pause()
		g.awaitRunning(ctx, p.Drain, limit)
		if next.gone.Err() == nil {
			overdue := ctx.Err() != nil
			if late := g.retire(overdue); late == 0 {
				return paused, nil
			} else if overdue {
				p.Logger.Warn("handover: closing the database although requests are still running; their further writes in this process will fail", "requests", late, "waited", next.timeout)
				return paused, nil
			}
		}
		g.open(p.term.handler)
		p.front.startAccepting()
		p.step("postponed")
	}
	return paused, next.failure(<-next.messages)
}

// takeBack opens the file again after a successor has failed.
func (p *process) takeBack(ctx context.Context, closed <-chan struct{}, timeout time.Duration) error {
	db, err := p.openReleased(succession.WithReturning(context.WithoutCancel(ctx)), closed)
	if err == nil {
		p.step("reopened")
		bridge.Of(db).SuccessorFailed()
		if err = p.resume(context.WithoutCancel(ctx), db); err != nil {
			err = errors.Join(err, db.Close())
		}
	}
	if err != nil {
		p.closeControl(false)
		p.front.gate.open(http.HandlerFunc(abort))
		p.front.shutdown(p.Drain, timeout)
		<-closed
		return fmt.Errorf("a new process failed to take over, and this one cannot serve again: %w", err)
	}
	p.front.gate.endRetired()
	return nil
}
