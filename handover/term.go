package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/succession"
)

const (
	closeTimeout = 30 * time.Second // as in DB.Close
	lockTimeout  = time.Minute      // default wait for a process that cannot hand over
)

// A term is one period in which this process has the database open, with the application's handler
// for that period. A process begins another term if it reopens the file after a failed handover.
type term struct {
	db      *savepoint.DB
	handler http.Handler
	cancel  context.CancelFunc // cancels the context of start
}

// stop ends the application's background work. The database stays open.
func (t *term) stop() error {
	t.cancel()
	if c, ok := t.handler.(io.Closer); ok {
		if err := c.Close(); err != nil {
			return fmt.Errorf("close the handler: %w", err)
		}
	}
	return nil
}

// openReleased opens the database file that another process, or this one, has just released. The
// previous owner may still be completing its continuous backup, so the returned database takes over
// the backup only once the channel finished is closed.
func (p *process) openReleased(ctx context.Context, finished <-chan struct{}) (*savepoint.DB, error) {
	o := *p.DB
	o.MustExist, o.AdoptCopy = true, false
	for deadline := time.Now().Add(lockTimeout); ; {
		db, err := savepoint.OpenContext(succession.WithArriving(ctx, finished), p.Path, &o)
		if !errors.Is(err, savepoint.ErrLocked) || time.Now().After(deadline) || pace.Rest(ctx, time.Millisecond) != nil {
			return db, err
		}
	}
}

// newTerm calls the application's register and start functions on db, and returns a term with the
// resulting handler.
func (p *process) newTerm(ctx context.Context, db *savepoint.DB) (*term, error) {
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	t := &term{db: db, cancel: cancel}
	err := guard(ctx, func() error {
		start, err := p.register(db)
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
		p.step("registered")
		t.handler = start(background)
		if t.handler == nil {
			return errors.New("start returned a nil handler: the start function passed to Serve must return an http.Handler")
		}
		return nil
	})
	if err != nil {
		cancel()
		return nil, err
	}
	p.step("started")
	return t, nil
}

// guard runs the application's code in f. It stops waiting when ctx is done, and turns a panic into
// an error, so that the caller can close the file cleanly.
func guard(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	go func() {
		defer func() {
			if v := recover(); v != nil {
				result <- fmt.Errorf("panic: %v\n\n%s", v, debug.Stack())
			}
		}()
		result <- f()
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *process) tooSlow(what string) error {
	return fmt.Errorf("%s took more than %v: look for a hang, or raise Options.Timeout", what, p.Timeout)
}

// serveTerm makes t the current term: it notifies systemd, directs requests to the handler of t,
// and starts accepting connections.
func (p *process) serveTerm(t *term) {
	p.term = t
	if err := notifySystemd(); err != nil {
		p.Logger.Warn("handover: cannot notify systemd that this process is ready and is now the main process; systemd may stop the service", "error", err)
	}
	p.front.gate.open(t.handler)
	p.front.startAccepting()
	p.front.acceptPrivate()
}

// shutdownLeaving closes db so that another process can open the file. That process inherits the
// lease of the continuous backup.
func shutdownLeaving(db *savepoint.DB, timeout time.Duration, l succession.Leaving) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return db.Shutdown(succession.WithLeaving(ctx, l))
}

// giveBack closes db without serving it, so that another process that is waiting for the file can
// open it.
func giveBack(db *savepoint.DB) error {
	return shutdownLeaving(db, closeTimeout, succession.Leaving{LastCall: func() error { return nil }, Released: func() {}})
}
