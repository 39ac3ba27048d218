package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/feature/rehearsal/findings"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

const (
	extractTimeout = 10 * time.Minute
	maxAttempts    = 20 // limits the retries when the old process exits during a takeover
)

// begin starts serving, in place of the old process if there is one.
func (p *process) begin(ctx context.Context) error {
	deadline := time.Now().Add(cmp.Or(p.DB.LockTimeout, lockTimeout))
	var locked error
	for attempts := 0; ; {
		old, err := dial(p.socket, p.Timeout)
		switch {
		case err != nil:
			return err
		case old != nil:
			err = p.takeOver(ctx, old, attempts > 0 || locked != nil)
			if err == nil {
				return nil
			}
			old.fail(err)
			if errors.Is(err, errOtherNetwork) {
				if err := p.awaitStop(ctx, deadline); err != nil {
					return err
				}
				continue
			}
			attempts++
			if !errors.Is(err, errGone) || attempts == maxAttempts {
				return fmt.Errorf("take over %s: %w", p.Path, err)
			}
			p.Logger.Warn("handover: the old process exited during the handover; this process is retrying its startup", "pid", old.pid)
		case locked != nil && time.Now().After(deadline):
			return fmt.Errorf("%w; that process cannot hand over, so stop it first or raise LockTimeout", locked)
		default:
			db, err := p.openUnlessServed(ctx)
			if err == nil {
				return p.beginAlone(ctx, db)
			}
			if !errors.Is(err, savepoint.ErrLocked) {
				return err
			}
			if locked == nil {
				p.Logger.Info("handover: waiting for a process that cannot hand over to close the database file", "error", err)
			}
			locked = err
		}
		if cause := pace.Rest(ctx, 10*time.Millisecond); cause != nil {
			return errors.Join(cause, locked)
		}
	}
}

// openUnlessServed opens the database file, waiting for its lock if necessary. It returns ErrLocked
// as soon as another process listens on the handover socket. That happens when two processes start
// at the same time and the other one opens the file first.
func (p *process) openUnlessServed(ctx context.Context) (*savepoint.DB, error) {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for pace.Rest(ctx, 50*time.Millisecond) == nil {
			if p.served() {
				cancel(savepoint.ErrLocked)
			}
		}
	})
	db, err := savepoint.OpenContext(ctx, p.Path, p.DB)
	// If a process is listening, it has released the file for its successor, not for this process.
	if err == nil && p.served() {
		return nil, errors.Join(savepoint.ErrLocked, giveBack(db))
	}
	return db, err
}

// served reports whether a process listens on the handover socket.
func (p *process) served() bool {
	old, _ := dial(p.socket, p.Timeout) // begin dials again and reports any error.
	if old != nil {
		old.close()
	}
	return old != nil
}

// beginAlone starts serving db when there is no old process to take over from. After an error, db
// is closed.
func (p *process) beginAlone(ctx context.Context, db *savepoint.DB) error {
	// Remove any extract that a killed process left behind.
	atomicfile.RemoveTemp(p.dir())
	err := awaitAddress(ctx, p.Timeout, p.listen)
	if addressInUse(err) {
		path, _ := filepath.Abs(p.Path) // It fails only without a working directory.
		err = fmt.Errorf("%w; the server at that address is not using the database file %s: to take over from it, set Options.Path to its file", err, cmp.Or(path, p.Path))
	}
	if err == nil {
		err = awaitAddress(ctx, p.Timeout/10, p.openPrivate) // A process closes both ports together.
	}
	if err == nil {
		err = p.resume(ctx, db)
	}
	if err != nil {
		return errors.Join(err, db.Close())
	}
	return nil
}

// awaitAddress repeats listen for up to limit while its address is in use, because the previous
// owner of the file may close its listeners a moment after the file.
func awaitAddress(ctx context.Context, limit time.Duration, listen func() error) error {
	err := listen()
	deadline := time.Now().Add(limit)
	for addressInUse(err) && time.Now().Before(deadline) {
		if pace.Rest(ctx, 10*time.Millisecond) != nil {
			break
		}
		err = listen()
	}
	return err
}

// resume runs the application's register and start functions on db, creates the handover socket,
// and begins to serve. It is used when no other process is waiting to forward requests over that
// socket, so a failure to create the socket is not fatal; see retryControl.
func (p *process) resume(ctx context.Context, db *savepoint.DB) error {
	t, err := p.newTerm(ctx, db)
	if err != nil {
		return err
	}
	if err := p.openControl(); err != nil && !errors.Is(err, errNoSockets) {
		p.noControl = err
		bridge.Of(db).SetHandoverError(err)
		p.Logger.Warn("handover: there is no handover socket, so no new release can take over; this process keeps trying to create it", "error", err)
	}
	p.serveTerm(t)
	return nil
}

// listen creates this process's own listener, unless an earlier attempt to take over has done so.
func (p *process) listen() (err error) {
	var l net.Listener
	switch {
	case p.front.listener != nil:
		return nil
	case p.Listen != nil:
		l, err = p.Listen()
	default:
		if l, err = net.Listen("tcp", p.Addr); err == nil {
			p.Logger.Info("handover: listening", "addr", l.Addr().String())
		}
	}
	if err != nil {
		return err
	}
	return p.front.setListener(l)
}

// takeOver runs the handover protocol as the new process. again is set on a retry: either an
// earlier attempt to take over has failed, or the database file was locked. On a retry, takeOver
// fails if old was started later than this process.
func (p *process) takeOver(ctx context.Context, old *peer, again bool) error {
	old.startReceiving()
	p.step("connected")
	welcome, err := old.call(ctx, message{Type: msgHello, Timeout: p.Timeout}, msgWelcome, extractTimeout)
	if err != nil {
		return err
	}
	if again && welcome.Started.After(p.started) {
		return fmt.Errorf("%w: process %d was started after this one and is already serving, so this process does not replace it", savepoint.ErrLocked, old.pid)
	}
	if err := checkSurvival(old.pid, os.Getpid()); err != nil {
		return err
	}
	inherit := p.Addr == welcome.Addr || p.Addr == welcome.Local
	if inherit && !p.canReach(old, welcome) {
		return errOtherNetwork
	}
	p.step("welcomed")
	var found findings.Report
	warm, err := p.rehearse(ctx, old, &found)
	if err != nil {
		return fmt.Errorf("rehearsal: %w", err)
	}
	p.step("rehearsed")
	if !inherit {
		if err := p.listen(); err != nil {
			return fmt.Errorf("the address has changed from %q to %q: %w; if the two addresses overlap, stop the old process first", welcome.Addr, p.Addr, err)
		}
	}
	if err := p.openPrivate(); err != nil {
		return err
	}
	accepted, err := old.call(ctx, message{Type: msgTake, Socket: inherit, NewRules: found.NewRules}, msgAccepted, extractTimeout)
	if err != nil {
		return err
	}
	if inherit {
		if err := p.front.inheritListener(accepted.file); err != nil {
			return err
		}
	}
	p.step("has listener")
	released, err := old.await(ctx, msgReleased, 3*p.Timeout+closeTimeout)
	if err != nil && !errors.Is(err, errGone) {
		return err
	}
	p.step("may open")
	return p.arrive(succession.WithComparedHeads(ctx, released.Heads), old, warm)
}

// arrive opens the file that old has released, and serves it. After an error the file is closed.
// warm is the result of rehearse.
func (p *process) arrive(ctx context.Context, old *peer, warm any) error {
	began := time.Now()
	finished := make(chan struct{})
	p.peers.Go(func() { p.follow(old, sync.OnceFunc(func() { close(finished) })) })

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer afterTicks(p.Timeout, func() {
		// Give up only if a process can take the file back. An old process that has stopped waiting
		// and cannot kill this one disconnects, but still listens on the handover socket.
		if old.gone.Err() == nil || p.served() {
			cancel(p.tooSlow("opening the file, register and start"))
		}
	})()
	settled := make(chan struct{})
	db, err := p.openReleased(succession.WithSettled(succession.WithWarmStart(ctx, warm), settled), finished)
	if err != nil {
		return err
	}
	p.step("opened")
	t, err := p.newTerm(ctx, db)
	if err == nil {
		if err = p.openControl(); err != nil {
			err = errors.Join(err, t.stop())
		}
	}
	if err != nil {
		return errors.Join(err, giveBack(db))
	}
	p.step("has socket")
	p.serveTerm(t)
	close(settled)
	_ = old.send(message{Type: msgServing, Adopts: p.front.adopts}) // It fails only if old is gone.
	p.Logger.Info("handover: took over", "from", old.pid, "startup", time.Since(began))
	p.step("serving")
	return nil
}

// follow handles the messages that the old process sends after it has released the file, until that
// process disconnects. It calls finish once the old process has finished its backup, or is no
// longer worth waiting for.
func (p *process) follow(old *peer, finish func()) {
	defer finish()
	defer old.close()
	// If the backup is strict, Open waits until the old process has finished. A frozen old process
	// must therefore be killed before arrive times out.
	_, err := old.awaitWith(p.ended, msgFinished, p.Timeout/2, 3*p.Timeout+closeTimeout, p.adopt)
	if errors.Is(err, errHung) {
		p.Logger.Error("handover: the old process did not finish shutting down in time; taking over the continuous backup, which may still lack its last changes", "error", err)
	}
	finish()
	p.step("followed")
	defer context.AfterFunc(p.ended, old.close)()
	for m := range old.messages {
		p.adopt(m)
	}
}

// adopt takes over the connection that m carries, if any.
func (p *process) adopt(m message) {
	if (m.Type != msgConnection && m.Type != msgPrivate) || m.file == nil {
		return
	}
	defer m.file.Close()
	c, err := net.FileConn(m.file)
	if err != nil {
		p.Logger.Warn("handover: cannot take over a connection from the old process; its client has to reconnect", "error", err)
		return
	}
	p.front.adopt(c, m.Unread, m.Type == msgPrivate)
}
