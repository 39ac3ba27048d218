package handover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/sys/unixsocket"
)

// An offer lends the open database to a goroutine that answers a candidate. A candidate is a new
// process that has connected to the handover socket but has not yet asked for the file. The
// goroutine may use db until ctx is done.
type offer struct {
	ctx context.Context
	db  *savepoint.DB
}

// A successor is a new process that has finished its rehearsal and has asked for the database file.
type successor struct {
	*peer
	wantsListener bool
	newRules      bool
	stopBeating   func()
}

// openControl creates the handover socket, replacing any other. The caller holds the file's lock.
// If there are two paths, one socket is enough.
func (p *process) openControl() error {
	created, err := unixsocket.ListenEach(p.sockets, listenPrivate)
	if len(created) == 0 {
		return err
	}
	if err != nil {
		p.Logger.Warn("handover: cannot create one of the two handover sockets, so only a process that finds the other can take over", "socket", created[0].Path, "error", err)
	}
	for _, s := range p.control {
		s.Close()
	}
	p.control = created
	for _, s := range created {
		p.peers.Go(func() { p.acceptControl(s) })
	}
	return nil
}

// acceptControl answers the connections to s until it is closed.
func (p *process) acceptControl(s unixsocket.Socket) {
	for {
		c, err := s.AcceptUnix()
		if err == nil {
			p.peers.Go(func() { p.serveControl(c, filepath.Dir(s.Path)) })
		} else if errors.Is(err, net.ErrClosed) || pace.Rest(p.retired, acceptRetry) != nil {
			return
		}
	}
}

// dialControl connects to the process that serves the file. It returns nil if there is none. If
// there are two paths, a failure at one of them is only logged, once.
func (p *process) dialControl() (*peer, error) {
	var errs []error
	var found *peer
	for _, socket := range p.sockets {
		var err error
		if found, err = dial(socket, p.Timeout); found != nil {
			break
		} else if err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(p.sockets) {
		return nil, errors.Join(errs...)
	}
	if len(errs) > 0 && !p.dialFailed.Swap(true) {
		p.Logger.Warn("handover: cannot connect to one of the two handover sockets", "error", errs[0])
	}
	return found, nil
}

// closeControl closes the handover socket and disconnects all new processes that have not yet asked
// for the database file. If remove is set, it also removes the socket's file. Only the process that
// holds the lock on the database file may do that.
func (p *process) closeControl(remove bool) {
	for _, s := range p.control {
		if remove {
			_ = s.Remove() // The next process replaces it otherwise.
		}
		s.Close()
	}
	p.retire()
}

// awaitSuccessor waits until a new process asks for the database file. Until then it lends the
// database to the goroutines that answer new processes (see borrow). It returns the zero successor
// if ctx is done or the HTTP listener has failed.
func (p *process) awaitSuccessor(ctx context.Context) (successor, error) {
	lent, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		select {
		case p.offers <- offer{lent, p.term.db}:
		case next := <-p.successors:
			return next, nil
		case err := <-p.front.failed:
			return successor{}, err
		case <-ctx.Done():
			return successor{}, nil
		}
	}
}

// serveControl serves one connection to the handover socket in dir.
func (p *process) serveControl(c *net.UnixConn, dir string) {
	from, err := newPeer(c, p.Timeout)
	from.dir = dir
	var first message
	if err == nil {
		stop := context.AfterFunc(p.ended, from.close)
		first, err = from.receiveFirst()
		stop()
	}
	switch {
	case err != nil:
	case first.Version != protocolVersion:
		err = fmt.Errorf("the running process uses version %d of the handover protocol and the new one uses version %d: stop the running process first", protocolVersion, first.Version)
	case first.Type == msgForward:
		err = p.acceptForwarded(from, first)
	case first.Type == msgHello && first.Timeout > 0:
		from.timeout = first.Timeout
		from.startReceiving()
		err = p.answerCandidate(from)
	default:
		err = fmt.Errorf("unexpected first message %q on the handover socket", first.Type)
	}
	switch {
	case err == nil:
	case errors.Is(err, errRetired), errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		from.close() // A candidate starts again, with whichever process serves by then.
	default:
		p.Logger.Warn("handover: a new process did not take over; this process continues as before", "pid", from.pid, "reason", err)
		from.fail(err)
	}
}

var errRetired = errors.New("this process has stopped serving requests")

// answerCandidate answers the messages of a new process until that process asks for the database
// file, and then passes the process to p.run. Several new processes can be answered at once, so one
// that hangs does not block the others.
func (p *process) answerCandidate(c *peer) (err error) {
	if err := checkSurvival(os.Getpid(), c.pid); err != nil {
		return err
	}
	stopBeating := c.startBeating()
	var dir string
	defer func() {
		if err != nil {
			stopBeating()
			if dir != "" {
				p.peers.Go(func() { p.removeExtract(c.dir, dir) })
			}
		}
	}()
	if _, err := p.borrow(); err != nil {
		return err
	}
	p.step("greeted")
	reachable := reachableBy(c.conn, p.front.listener)
	_ = c.send(message{Type: msgWelcome, Addr: p.Addr, Local: p.front.listener.Addr().String(), Started: p.started, Reachable: reachable}) // The next receive reports a failure.
	for {
		var m message
		var ok bool
		select {
		case m, ok = <-c.messages:
		case <-p.retired.Done():
			return errRetired
		}
		switch {
		case !ok || m.Type == msgError:
			return c.failure(m)
		case m.Type == msgExtract:
			dir = m.Dir
			if err := p.extract(c, dir, m.Protection); err != nil {
				return err
			}
		case m.Type == msgTake && m.Socket && reachable != nil && !*reachable: // An older release asks anyway.
			return fmt.Errorf("%w: stop the old process first", errOtherNetwork)
		case m.Type == msgTake:
			select {
			case p.successors <- successor{c, m.Socket, m.NewRules, stopBeating}:
				return nil
			case <-p.retired.Done():
				return errRetired
			}
		}
	}
}

// borrow waits until no handover is in progress, and returns the open database as an offer. It
// returns errRetired if this process will not serve again.
func (p *process) borrow() (offer, error) {
	select {
	case o := <-p.offers:
		return o, nil
	case <-p.retired.Done():
		return offer{}, errRetired
	}
}
