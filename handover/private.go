package handover

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"
)

// msgPrivate is like msgConnection, for the private port.
const msgPrivate = "private"

// IsPrivate reports whether r has arrived at [Options.PrivateAddr]. The result depends only on the
// socket that accepted the connection, so nothing that a client sends can change it.
func IsPrivate(r *http.Request) bool {
	c, ok := r.Context().Value(connKey{}).(*plainConn)
	return ok && c.private
}

// A privatePort serves Options.PrivateAddr. Its requests pass through the same gate as the public
// ones, so none of them sees a closed database. Its connections are plainConns, which can always
// move, so it keeps accepting until a successor serves, and its requests are never relayed.
type privatePort struct {
	listener  *net.TCPListener
	server    *http.Server
	queue     *connQueue
	accepting chan struct{} // nil before the first term; closed when the accept loop ends
}

// openPrivate opens the private port, unless there is none or an earlier attempt has done so.
func (p *process) openPrivate() error {
	if p.PrivateAddr == "" || p.front.private != nil {
		return nil
	}
	l, err := net.Listen("tcp", p.PrivateAddr)
	if addressInUse(err) || strings.HasSuffix(p.PrivateAddr, ":0") {
		if inherited := p.inheritPrivate(); inherited != nil {
			if err == nil {
				l.Close()
			}
			l, err = inherited, nil
		}
	}
	if err != nil {
		return fmt.Errorf("open the private port: %w; choose a different Options.PrivateAddr, or stop the process that uses it", err)
	}
	p.Logger.Info("handover: opened the private port", "private", l.Addr().String())
	f := p.front
	port := &privatePort{listener: l.(*net.TCPListener), queue: newConnQueue(), server: &http.Server{
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute,
		ErrorLog: f.server.ErrorLog, BaseContext: f.server.BaseContext,
	}}
	f.observe(port.server)
	f.private = port
	go func() { f.fail(port.server.Serve(port.queue)) }()
	return nil
}

// inheritPrivate asks the old process for its socket at p.PrivateAddr. It returns nil if it gets
// none, for whatever reason: the caller then reports why it cannot listen itself.
func (p *process) inheritPrivate() net.Listener {
	old, _ := dial(p.socket, p.Timeout)
	if old == nil {
		return nil
	}
	defer old.close()
	_ = old.send(message{Type: msgForward, Socket: true, Addr: p.PrivateAddr})
	reply, _ := old.receiveFirst()
	if reply.file == nil {
		return nil
	}
	defer reply.file.Close()
	l, _ := net.FileListener(reply.file)
	return l
}

// sharePrivate answers inheritPrivate.
func (p *process) sharePrivate(to *peer, addr string) error {
	defer to.close()
	var socket passable
	if port := p.front.private; port != nil && (addr == p.PrivateAddr || port.isAt(addr)) {
		if *cmp.Or(reachableBy(to.conn, port.listener), new(true)) {
			socket = port.listener
		}
	}
	return to.sendWith(message{Type: msgAccepted}, socket)
}

// isAt reports whether addr is the address of the listener, however it is spelled.
func (port *privatePort) isAt(addr string) bool {
	own := port.listener.Addr().(*net.TCPAddr)
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil || a.Port != own.Port || a.Zone != own.Zone {
		return false
	}
	return a.IP.Equal(own.IP) || (own.IP.IsUnspecified() && (a.IP == nil || a.IP.IsUnspecified()))
}

// acceptPrivate starts accepting private connections, unless an earlier term has done so.
func (f *front) acceptPrivate() {
	if port := f.private; port != nil && port.accepting == nil {
		port.accepting = f.accept(port.listener, port.queue, func(c net.Conn) net.Conn {
			return &plainConn{Conn: c, private: true}
		})
	}
}

// closeListener returns once all accepted connections are tracked. Like the following methods, it
// does nothing if port is nil.
func (port *privatePort) closeListener() {
	if port != nil {
		port.listener.Close()
		if port.accepting != nil {
			<-port.accepting
		}
	}
}

func (port *privatePort) shutdown(ctx context.Context) {
	if port != nil {
		_ = port.server.Shutdown(ctx) // After the timeout, close ends the rest.
	}
}

func (port *privatePort) close() {
	if port != nil {
		port.closeListener()
		port.server.Close()
	}
}
