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
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
	"github.com/liap-tui/savepoint/internal/sys/unixsocket"
)

// Options configure [Serve]. Path is required, and so is Addr or Listen.
type Options struct {
	// Path is the database file.
	Path string
	// DB is passed to [savepoint.Open]. Its Engine and ReadOnly must not be set. If the file is
	// locked by a process that does not support handovers, Serve waits up to DB.LockTimeout for
	// that process to close the file. The default wait is one minute.
	//
	// Get DB from [savepoint.FromEnv], so that variables such as BACKUP_URL apply. Serve turns
	// DB.Admin on, unless ADMIN_SOCKET or a settings file has turned it off.
	DB *savepoint.Options
	// Addr is the TCP address to listen on. If the old process has the same Addr, the new process
	// takes over its listening socket. Otherwise the new process starts listening on Addr before
	// the handover, and the old address is closed after the handover. If the port is 0, the first
	// process gets a free port and logs it, and the processes that take over keep that port.
	Addr string
	// PrivateAddr, if set, is a second TCP address, for probes, metrics and the inspector. Its
	// requests go to the same handler, which tells them apart with [IsPrivate]. Like Addr, it stays
	// open during a handover, its requests wait for the switch, and its port may be 0. It serves
	// unencrypted HTTP/1, and uses only ErrorLog and BaseContext of Server.
	PrivateAddr string
	// Listen, if set, creates the listener, and Serve does not listen on Addr. Addr then only
	// identifies the listener: if the old process has the same Addr, the new process takes over its
	// listener and does not call Listen.
	//
	// Listen must return a *net.TCPListener or a *net.UnixListener, such as one inherited through
	// [net.FileListener]. The file of a Unix socket stays in place after a handover or a crash, so
	// Listen should remove that file before it listens.
	Listen func() (net.Listener, error)
	// Server, if set, is called once and returns a server with your settings, but no Handler. If it
	// has a TLSConfig, Serve serves HTTPS, including HTTP/2. The default server has a
	// ReadHeaderTimeout of 10 seconds.
	//
	// For a request that the old process relays, ConnContext and ConnState get a connection that
	// has the client's addresses, but is neither a *tls.Conn nor a *net.TCPConn. Use Request.TLS.
	Server func() *http.Server
	// Drain is how long the old process pauses new requests during a handover, so that the running
	// requests can finish. If some are still running after that time, the old process accepts new
	// requests again while it waits for the slow ones. Once those have finished, it pauses again,
	// for up to twice as long. A GET or HEAD that has not begun to respond gets only a tenth of
	// Drain, and is then repeated in the new process. Default 200 ms.
	Drain time.Duration
	// Timeout is the time limit for each of the following when this process takes over:
	//   - the old process's wait for its running requests to finish;
	//   - the time that the old process may be unresponsive before it is killed;
	//   - opening the file and running Serve's register and start functions in this process;
	//   - the call of register for the rehearsal (the rest of the rehearsal is not limited by
	//     Timeout).
	//
	// Timeout also limits the wait for running requests when Serve shuts down because its context
	// is done. Default 10 seconds.
	Timeout time.Duration
	// Accept decides whether to take over although the rehearsal has found problems. It is called
	// with the error from [savepoint.DB.Rehearse], and returns true to take over anyway. You need
	// it only for a difference that a new minor version cannot declare, as after a move to another
	// processor architecture. Returning true overrules all problems, so set Accept for that release
	// only. If Accept is nil, a failed rehearsal stops the handover.
	Accept func(problems error) bool
	// Logger receives the outcome of each handover, and its steps at level Debug. Default
	// slog.Default().
	Logger *slog.Logger
}

// Serve opens the database and serves HTTP. It blocks for as long as this process serves. If
// another process is serving the file, Serve takes over from it; if that fails, Serve returns the
// reason and the other process continues.
//
// Serve returns nil when a new process has taken over from this one, or after a graceful shutdown
// when ctx is done. The database is closed by then, and the program should exit.
//
// The function register must register the kinds and do nothing else. Before a handover it is also
// called with a read-only database, for the rehearsal that tests the new release on the stored
// games.
//
// The function start receives the result of register, starts any background work, and returns the
// HTTP handler. The background work must stop when the context passed to start is done.
//
// Requests wait while register and start run. Both functions are called again if this process has
// to reopen the file because a new process failed to take over. Each call of register gets a
// different database, so build a kind that uses [savepoint.DB.Downtime] from that argument.
//
// A new process fails if register and start take longer than Options.Timeout. After a migration, a
// List replays the unmigrated games in play, and without Kind.FinalAsStored it may wait for all
// finished games too. If there are thousands, list them in a goroutine, or load each game at its
// first request.
//
// If the handler implements [io.Closer], Serve calls Close after the last request has finished and
// start's context has been canceled. The database still accepts writes at that point, so use Close
// to save state that is only in memory.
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
	socket   string // the absolute path of the handover socket

	front   *front
	term    *term              // nil while the file is not open
	control *unixsocket.Socket // nil until this process has created the handover socket
	peers   sync.WaitGroup     // goroutines that talk to other processes

	noControl error                        // why the handover socket could not be created, or nil
	watched   atomic.Pointer[savepoint.DB] // the database of the latest term, for the watchdog

	offers     chan offer      // run sends on it while no handover is in progress
	successors chan successor  // run receives from it while no handover is in progress
	retired    context.Context // done when the process will not serve the file again
	retire     context.CancelFunc
	ended      context.Context // done when Serve returns
}

func serve(ctx context.Context, o Options, register func(*savepoint.DB) (startFunc, error)) (err error) {
	if err := o.complete(); err != nil {
		return err
	}
	o.logBackup()
	p := &process{
		Options: o, register: register, started: time.Now(), socket: beside.Locate(atomicfile.Abs(o.Path)).Real + ".handover",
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
	return p.runWatched(ctx)
}

// complete validates the options and fills in the defaults.
func (o *Options) complete() error {
	o.DB = new(*cmp.Or(o.DB, &savepoint.Options{}))
	if !bridge.HasSetting(o.DB, "Admin") {
		o.DB.Admin = true
	}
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
		p.watched.Store(p.term.db)
		stopRetrying := p.retryControl(ctx)
		next, err := p.awaitSuccessor(ctx)
		stopRetrying()
		if next.peer == nil {
			return errors.Join(err, p.stop())
		}
		if err := p.handOver(ctx, next); err != nil || p.term == nil {
			return err
		}
	}
}

// stop shuts down the server and closes the database when no new process takes over.
func (p *process) stop() error {
	p.closeControl(true)
	p.front.shutdown(p.Drain, p.Timeout)
	if !p.front.gate.empty() {
		p.Logger.Warn("handover: the shutdown has waited in vain for running requests: let each handler return when its request's context is done",
			"timeout", p.Timeout)
	}
	return errors.Join(p.term.stop(), p.term.db.Close())
}

// step logs that a step of the protocol is complete.
func (p *process) step(name string) { p.Logger.Debug("handover: step", "step", name) }

// poll waits until done returns true or ctx is done.
func poll(ctx context.Context, done func() bool) {
	for !done() && pace.Rest(ctx, 5*time.Millisecond) == nil {
	}
}
