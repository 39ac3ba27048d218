package admin

import (
	"context"
	"encoding/gob"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/admintime"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestServe_Limits checks that the server handles at most maxConnections concurrently, lets further
// ones wait, and closes a connection that sends garbage.
func TestServe_Limits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	s, _ := serve(t, path)
	defer func() { require.NoError(t, s.Close()) }()
	var held []net.Conn
	for range maxConnections + 1 {
		conn, err := net.Dial("unix", SocketOf(path))
		require.NoError(t, err)
		defer conn.Close()
		held = append(held, conn)
	}
	waiting := held[maxConnections]
	require.NoError(t, gob.NewEncoder(waiting).Encode(request{Version: protocol, Call: "limits"}))
	require.NoError(t, waiting.SetReadDeadline(time.Now().Add(20*time.Millisecond)))
	_, err := waiting.Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the connection is neither served nor closed")

	_, err = held[0].Write([]byte("\x03garbage"))
	require.NoError(t, err)
	require.NoError(t, waiting.SetReadDeadline(time.Time{}))
	var f frame
	require.NoError(t, gob.NewDecoder(waiting).Decode(&f))
	assert.IsType(t, engine.Limits{}, f.Value)
}

// TestServe_Listeners checks that clients that wait for changes do not keep other calls out.
func TestServe_Listeners(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	s, _ := serve(t, path)
	c, err := Dial(t.Context(), path)
	require.NoError(t, err)
	var all sync.WaitGroup
	defer all.Wait()
	defer func() { require.NoError(t, s.Close()) }()
	for range maxConnections + 1 {
		served := make(chan error, 2)
		all.Go(func() {
			_, err := c.call(long.Context(t), &request{Call: "changes"}, func(f *frame) error {
				if f.Changed {
					served <- nil
				}
				return nil
			})
			served <- err
		})
		require.NoError(t, <-served)
	}
	_, err = c.Status(long.Context(t))
	require.NoError(t, err)
}

// fakeServer returns a client of a server that passes each connection to handle, and then closes it.
func fakeServer(t *testing.T, handle func(net.Conn)) *Client {
	long.SkipOnWindows(t, "the admin socket")
	register()
	socket := SocketOf(filepath.Join(t.TempDir(), "games.db"))
	l, err := net.Listen("unix", socket)
	require.NoError(t, err)
	var all sync.WaitGroup
	t.Cleanup(func() { l.Close(); all.Wait() })
	all.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			all.Go(func() { defer conn.Close(); handle(conn) })
		}
	})
	return &Client{socket: socket, pending: make(chan struct{}, maxPending)}
}

// respond reads a request, and sends the frames.
func respond(conn net.Conn, frames ...frame) {
	if gob.NewDecoder(conn).Decode(new(request)) == nil {
		enc := gob.NewEncoder(conn)
		for _, f := range frames {
			_ = enc.Encode(f) // The client reports any failure.
		}
	}
}

// TestClient_Refused checks that a client repeats a request whose connection the server has
// closed unread, but not forever, and never once the response has begun.
func TestClient_Refused(t *testing.T) {
	var calls atomic.Int32
	c := fakeServer(t, func(conn net.Conn) {
		switch calls.Add(1) {
		case 4:
			respond(conn, frame{Last: true, Version: protocol, Value: Status{Process: 7}})
		case 5:
			respond(conn, frame{})
		}
	})
	status, err := c.Status(long.Context(t))
	require.NoError(t, err)
	assert.Equal(t, 7, status.Process)

	_, err = c.Status(long.Context(t))
	require.ErrorIs(t, err, engine.ErrUnavailable)
	assert.EqualValues(t, 5, calls.Load())

	defer func(d time.Duration) { admintime.Silence = d }(admintime.Silence)
	admintime.Silence = 5 * time.Millisecond
	_, err = c.Status(long.Context(t))
	require.ErrorIs(t, err, engine.ErrUnavailable)
}

// TestClient_Pending checks that a client sends only maxPending requests until one is answered.
func TestClient_Pending(t *testing.T) {
	var calls atomic.Int32
	arrived, answer := make(chan bool, maxPending+1), make(chan bool)
	c := fakeServer(t, func(conn net.Conn) {
		calls.Add(1)
		arrived <- true
		<-answer
		respond(conn, frame{Last: true, Version: protocol})
	})
	var all sync.WaitGroup
	for range maxPending {
		all.Go(func() {
			_, err := c.Status(t.Context())
			assert.NoError(t, err)
		})
		<-arrived
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := c.Status(ctx)
	assert.ErrorIs(t, err, context.DeadlineExceeded)
	assert.EqualValues(t, maxPending, calls.Load())
	close(answer)
	all.Wait()
}

// TestClient_Nested makes calls from the callbacks of more than maxPending other calls.
func TestClient_Nested(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	s, _ := serve(t, path)
	defer func() { require.NoError(t, s.Close()) }()
	c, err := Dial(t.Context(), path)
	require.NoError(t, err)
	depth := 0
	var scan func(string, engine.Head) error
	scan = func(string, engine.Head) error {
		if depth++; depth > 2*maxPending {
			return nil
		}
		return c.Scan(long.Context(t), "", "", 0, scan)
	}
	require.NoError(t, scan("", engine.Head{}))
	assert.Equal(t, 2*maxPending+1, depth)
}
