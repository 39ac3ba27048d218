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
func (p *process) openControl() error {
	s, err := listenPrivate(p.socket)
	if err != nil {
		return fmt.Errorf("create %s: %w", p.socket, err)
	}
	if p.control != nil {
		p.control.Close()
	}
	p.control = s
	p.peers.Go(func() { p.acceptControl(s) })
	return nil
}

// dir returns the directory of the handover socket, which also holds the extracts.
func (p *process) dir() string { return filepath.Dir(p.socket) }

// acceptControl answers the connections to s until it is closed.
func (p *process) acceptControl(s *unixsocket.Socket) {
	for {
		c, err := s.AcceptUnix()
		if err == nil {
			p.peers.Go(func() { p.serveControl(c) })
		} else if errors.Is(err, net.ErrClosed) || pace.Rest(p.retired, acceptRetry) != nil {
			return
		}
	}
}

// closeControl closes the handover socket and disconnects all new processes that have not yet asked
// for the database file. If remove is set, it also removes the socket's file. Only the process that
// holds the lock on the database file may do that.
func (p *process) closeControl(remove bool) {
	if s := p.control; s != nil {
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

// serveControl serves one connection to the handover socket.
func (p *process) serveControl(c *net.UnixConn) {
	from, err := newPeer(c, p.Timeout)
	var first message
	if err == nil {
		stop := context.AfterFunc(p.ended, from.close)
		first, err = from.receiveFirst()
		stop()
	}
	switch {
	case err != nil:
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
				p.peers.Go(func() { p.removeExtract(dir) })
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
			if err := checkProtocol(m, "new"); err != nil {
				return err
			}
			dir = m.Dir
			if err := p.extract(c, dir, m.Protection); err != nil {
				return err
			}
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
