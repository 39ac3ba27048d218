package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// Options configure [Serve]. Path is required, and so is Addr or Listen.
type Options struct {
	// Path is the database file.
	Path string
	// DB is passed to [savepoint.Open]. Engine and ReadOnly must not be set. If the file is locked
	// by a process that cannot hand over, Serve waits for DB.LockTimeout, by default for a minute.
	DB *savepoint.Options
	// Addr is the TCP address to listen on. If the old process has the same Addr, its socket is
	// taken over. Otherwise the new process listens before it takes over, and the old address
	// closes afterwards. With port 0, the first process logs the port, and its successors keep it.
	Addr string
	// Listen, if set, is called instead of listening on Addr, and only if there is no socket to
	// take over. Addr is then just a name for the socket. Listen must return a *net.TCPListener or
	// a *net.UnixListener, such as one inherited through [net.FileListener]. The file of a Unix
	// socket stays in place after a handover or a crash, so Listen should remove it first.
	Listen func() (net.Listener, error)
	// Server, if set, is called once and returns a server with your settings, but no Handler. If it
	// has a TLSConfig, Serve serves HTTPS, including HTTP/2. The default server has a
	// ReadHeaderTimeout of 10 seconds.
	Server func() *http.Server
	// Drain is how long the old process holds back new requests while running ones finish. If that
	// is not enough, it resumes serving until those have finished, and then tries again with twice
	// the time. Default 200 ms.
	Drain time.Duration
	// Timeout limits three things when this process takes over: how long the old process waits for
	// slow requests, how long it may be unresponsive before it is killed, and how long this process
	// may take to open the file and run register and start. It also limits register in the
	// rehearsal, but not the rehearsal itself, and the wait for requests when ctx is done. Default
	// 10 seconds.
	Timeout time.Duration
	// Accept is called with the error of [savepoint.DB.Rehearse]. If it returns true, the process
	// takes over anyway, as a release that corrects an Apply must. By default it does not.
	Accept func(problems error) bool
	// Logger receives the outcome of each handover, and its steps at level Debug. Default
	// slog.Default().
	Logger *slog.Logger
}

// Serve opens the database and serves HTTP. If another process is serving the file, Serve takes
// over from it; if that fails, Serve returns the reason and the other process continues.
//
// Serve returns nil when a successor has taken over, or after a graceful shutdown when ctx is done.
// The database is closed by then, and the program should exit.
//
// The function register registers the kinds and must do nothing else, because it is also called
// with a read-only database for the rehearsal, which tests the new release on the stored games
// before it takes over. The function start starts background work, which must stop when its context
// is done, and returns the handler. Requests wait while register and start run. Both are called
// again if this process has closed the file for a successor, and the successor then fails.
//
// If the handler implements [io.Closer], Close is called after the last request and the
// cancellation of start's context, while the database still accepts writes. Use it to save state
// that is only in memory.
func Serve[T any](ctx context.Context, o Options, register func(*savepoint.DB) (T, error), start func(context.Context, T) http.Handler) error {
	if register == nil || start == nil {
		return errors.New("handover: register or start is nil: pass both functions to Serve")
	}
	err := serve(ctx, o, func(db *savepoint.DB) (startFunc, error) {
		stores, err := register(db)
		return func(ctx context.Context) http.Handler { return start(ctx, stores) }, err
	})
	if err != nil {
		return fmt.Errorf("handover: %w", err)
	}
	return nil
}

type startFunc func(context.Context) http.Handler

// A process is the state of one call of Serve.
type process struct {
	Options
	register func(*savepoint.DB) (startFunc, error)
	started  time.Time
	socket   string // absolute path of the handover socket

	front   *front
	term    *term             // nil while the file is not open
	control *net.UnixListener // the handover socket, or nil
	peers   sync.WaitGroup    // goroutines that talk to other processes

	offers     chan offer      // ready while no handover is in progress
	successors chan successor  // likewise
	retired    context.Context // done when the process will not serve the file again
	retire     context.CancelFunc
	ended      context.Context // done when Serve returns
}

func serve(ctx context.Context, o Options, register func(*savepoint.DB) (startFunc, error)) (err error) {
	if err := o.complete(); err != nil {
		return err
	}
	p := &process{
		Options: o, register: register, started: time.Now(), socket: atomicfile.Abs(o.Path) + ".handover",
		offers: make(chan offer), successors: make(chan successor),
	}
	if p.front, err = newFront(o.Server(), o.Logger); err != nil {
		return err
	}
	defer p.front.close()
	var end context.CancelFunc
	p.ended, end = context.WithCancel(context.Background())
	defer p.peers.Wait()
	defer end()
	p.retired, p.retire = context.WithCancel(p.ended)
	if err := p.begin(ctx); err != nil {
		return err
	}
	return p.run(ctx)
}

// complete validates the options and fills in the defaults.
func (o *Options) complete() error {
	o.DB = cmp.Or(o.DB, &savepoint.Options{})
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.Drain = cmp.Or(o.Drain, 200*time.Millisecond)
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	if o.Server == nil {
		o.Server = func() *http.Server { return &http.Server{ReadHeaderTimeout: 10 * time.Second} }
	}
	switch {
	case o.DB.Engine != nil || o.DB.ReadOnly || o.Path == savepoint.Memory:
		return fmt.Errorf("%w: the database must be a writable file: remove Engine, ReadOnly or Memory, or use an http.Server directly", savepoint.ErrUnsupported)
	case o.Path == "":
		return errors.New("Options.Path is empty: set it to the path of the database file")
	case o.Addr == "" && o.Listen == nil:
		return errors.New(`Options.Addr is empty: set an address such as ":8080", or set Listen`)
	case o.Drain < 0 || o.Timeout < 0:
		return errors.New("Options.Drain or Options.Timeout is negative: use a positive duration, or 0 for the default")
	case o.Timeout < 10*time.Millisecond: // It would kill a healthy process.
		return fmt.Errorf("Options.Timeout is only %v: use a duration such as 10*time.Second", o.Timeout)
	}
	return nil
}

// run serves until ctx is done or a successor has taken over.
func (p *process) run(ctx context.Context) error {
	for {
		next, err := p.awaitSuccessor(ctx)
		if next.peer == nil {
			return errors.Join(err, p.stop())
		}
		if err := p.handOver(ctx, next); err != nil || p.term == nil {
			return err
		}
	}
}

// stop shuts down without a successor.
func (p *process) stop() error {
	p.closeControl(true)
	p.front.shutdown(p.Drain, p.Timeout)
	return errors.Join(p.term.stop(), p.term.db.Close())
}

// step logs that a step of the protocol is complete.
func (p *process) step(name string) { p.Logger.Debug("handover: step", "step", name) }

// sleep waits for d, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// poll waits until done returns true or ctx is done.
func poll(ctx context.Context, done func() bool) {
	for !done() && sleep(ctx, 5*time.Millisecond) {
	}
}
