package admin

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/report"
)

// Database is what a server serves. Its functions may be called from several goroutines at once.
type Database struct {
	Engine engine.Engine
	// Changes returns a channel that is closed by the next write, and what ends its use.
	Changes func() (changed <-chan struct{}, end func())
	// States calls fn with what savepoint.DB.States yields, until fn returns an error.
	States func(ctx context.Context, kind, id string, m Moment, fn func(State) error) error
	// State returns the first of the States. It may be nil.
	State  func(ctx context.Context, kind, id string, m Moment) (State, error)
	Verify func(ctx context.Context, kind, id string) (*report.Verify, error)
	Backup func(ctx context.Context, path string) (engine.BackupReport, error)
	Stats  func() report.Stats
	Health func() report.Health
}

// Server serves a database until Close.
type Server struct {
	db       Database
	log      *slog.Logger
	path     string // of the socket, absolute: the process may change its directory before Close
	listener *net.UnixListener
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	places   chan struct{}
}

// Limits of a server: it must never be in the way of the game.
const (
	mostConnections = 16
	requestBytes    = 64 << 10
	requestTime     = 5 * time.Second
	writeTime       = 30 * time.Second // in which a client has to take what it asked for
)

// Serve serves the database in the file at path, which the caller has open for writing. So a socket that is there is one that a crash has left, and is replaced; a
// file that is no socket is an error. log gets what goes wrong later.
func Serve(path string, db Database, log *slog.Logger) (*Server, error) {
	if runtime.GOOS == "windows" {
		return nil, fmt.Errorf("%w: the admin socket on Windows, where nothing keeps other users from it", engine.ErrUnsupported)
	}
	register()
	socket := SocketOf(path)
	if info, err := os.Lstat(socket); err == nil && info.Mode()&fs.ModeSocket == 0 {
		return nil, fmt.Errorf("%s is no socket: move it away", socket)
	}
	l, err := listen(socket)
	if err != nil {
		return nil, err
	}
	s := &Server{db: db, log: log, path: atomicfile.Abs(socket), listener: l, places: make(chan struct{}, mostConnections)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.running.Go(s.accept)
	return s, nil
}

// listen makes the socket in a directory that only its owner can enter, and moves it to its path when it has its mode: so nobody else can connect in between.
func listen(socket string) (*net.UnixListener, error) {
	dir, err := os.MkdirTemp(filepath.Dir(socket), ".savepoint-admin-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	made := filepath.Join(dir, "s")
	name, release, err := address(made)
	if err != nil {
		return nil, err
	}
	defer release()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // it has another name then
	if err = os.Chmod(made, 0o600); err == nil {
		err = os.Rename(made, socket)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Close ends all calls and removes the socket. It is called before the file is closed, after which another process may serve it.
func (s *Server) Close() error {
	s.cancel()
	err := errors.Join(s.listener.Close(), os.Remove(s.path))
	s.running.Wait()
	return err
}

func (s *Server) accept() {
	for {
		conn, err := s.listener.AcceptUnix()
		if s.ctx.Err() != nil {
			if err == nil {
				conn.Close()
			}
			return
		}
		if err != nil { // too many open files, for example: it may pass
			s.log.Warn("the admin socket cannot take a connection", "socket", s.path, "error", err)
			select {
			case <-time.After(time.Second):
			case <-s.ctx.Done():
			}
			continue
		}
		select {
		case s.places <- struct{}{}:
			s.running.Go(func() {
				defer func() { <-s.places }()
				s.serve(conn)
			})
		default: // the client finds the connection closed
			conn.Close()
		}
	}
}

// serve handles one request.
func (s *Server) serve(conn *net.UnixConn) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetReadDeadline(time.Now().Add(requestTime)) // its error is that of the next read
	var q request
	if err := gob.NewDecoder(io.LimitReader(conn, requestBytes)).Decode(&q); err != nil {
		return // nobody waits for an answer
	}
	_ = conn.SetReadDeadline(time.Time{})
	go func() { // a client that has gone ends its call
		_, _ = conn.Read(make([]byte, 1))
		cancel()
	}()
	w := &frameWriter{conn: conn, buf: bufio.NewWriterSize(timedWriter{conn}, 64<<10)}
	w.enc = gob.NewEncoder(w.buf)
	defer w.stayAlive()()
	last := frame{Last: true}
	if q.Protocol != protocol {
		last.Err = toRemote(fmt.Errorf("%w: the server speaks version %d of the protocol, and the client %d: use the command that belongs to the server", engine.ErrUnsupported, protocol, q.Protocol))
	} else {
		value, err := s.call(ctx, &q, w)
		if err != nil && s.ctx.Err() != nil { // the client finds the connection closed, and does not take the server's end for that of its own context
			return
		}
		last.Value, last.Err = value, toRemote(err)
	}
	_ = w.send(&last, true) // the client may have gone
}

// timedWriter ends a write that a client does not take.
type timedWriter struct{ conn *net.UnixConn }

func (w timedWriter) Write(b []byte) (int, error) {
	if err := w.conn.SetWriteDeadline(time.Now().Add(writeTime)); err != nil {
		return 0, err
	}
	return w.conn.Write(b)
}

// frameWriter sends frames. What is small is sent together.
type frameWriter struct {
	conn *net.UnixConn
	mu   sync.Mutex // guards what follows
	buf  *bufio.Writer
	enc  *gob.Encoder
}

// stayAlive sends empty frames until stop is called: a client ends a call in which nothing comes.
func (w *frameWriter) stayAlive() (stop func()) {
	ended := make(chan struct{})
	tick := time.NewTicker(aliveTime)
	go func() {
		defer tick.Stop()
		for {
			select {
			case <-ended:
				return
			case <-tick.C:
				_ = w.send(&frame{}, true) // the client may have gone
			}
		}
	}()
	return func() { close(ended) }
}

func (w *frameWriter) send(f *frame, now bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.enc.Encode(f)
	if err == nil && now {
		err = w.buf.Flush()
	}
	return err
}
