package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"runtime/debug"
	"slices"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

// sockets connects players to games with the state S and the view V. It knows no game's rules.
// The other end is page/socket.js.
type sockets[S, V any] struct {
	games *savepoint.Store[S]
	views *view.View[S, V]
	// parse returns the event for a move, or nil if players cannot make such a move.
	parse func(move []byte) savepoint.Event[S]
	// deadline returns the end of the current turn, or the zero time if no clock is running.
	deadline func(savepoint.State[V]) time.Time
}

// A request is a move. The client sends it again, with the same key, until it gets a reply.
type request struct {
	Key  string
	Move json.RawMessage
}

// A reply is the final answer to a request. If Refused is empty, the move is stored.
type reply struct {
	Key     string
	Refused string `json:",omitempty"`
}

// An update carries a changed view. Without one, it is a heartbeat that also corrects the clock.
type update struct {
	View json.RawMessage `json:",omitempty"`
	Left int64           // milliseconds until the deadline; the client's time of day may be wrong
}

const (
	heartbeat    = 5 * time.Second // Browsers do not show pings to scripts.
	writeTimeout = 10 * time.Second
	maxRequest   = 4096 // bytes
	maxKey       = 64   // bytes

	statusGone websocket.StatusCode = 4404
)

// serve runs one connection. The player must come from your login.
func (s *sockets[S, V]) serve(w http.ResponseWriter, r *http.Request, id, player string) {
	conn, err := websocket.Accept(w, r, nil) // It rejects pages from other origins.
	if err != nil {
		return
	}
	conn.SetReadLimit(maxRequest)

	// A handover cancels the request's context, and so does the first goroutine to fail.
	// After Accept, a disconnection need not cancel it, so serveMoves detects that by reading.
	ctx, stop := context.WithCancelCause(r.Context())
	views := make(chan savepoint.State[V])
	go runPart(stop, func() error { return s.watch(ctx, id, player, views) })
	go runPart(stop, func() error { return s.serveMoves(ctx, conn, id, player) })
	runPart(stop, func() error { return s.push(ctx, conn, views) })

	if isAny(context.Cause(ctx), savepoint.ErrNotFound, savepoint.ErrBadID) {
		conn.Close(statusGone, "this game does not exist")
	} else {
		conn.Close(websocket.StatusServiceRestart, "reconnect")
	}
}

// runPart ends a connection when part returns. A panic in the game's code does not end the server.
func runPart(stop context.CancelCauseFunc, part func() error) {
	defer func() {
		if p := recover(); p != nil {
			slog.Error("a connection has panicked", "panic", p, "stack", string(debug.Stack()))
			stop(nil)
		}
	}()
	stop(part())
}

// watch passes on the current view, and then the later ones in order.
func (s *sockets[S, V]) watch(ctx context.Context, id, player string, views chan<- savepoint.State[V]) error {
	for state, err := range s.views.Watch(ctx, id, player) {
		if err != nil {
			if ctx.Err() == nil && !isAny(err, savepoint.ErrClosed, savepoint.ErrNotFound, savepoint.ErrBadID) {
				slog.Warn("a game cannot be watched", "id", id, "error", err)
			}
			return err
		}
		select {
		case views <- state:
		case <-ctx.Done():
		}
	}
	return nil
}

// push sends views and heartbeats.
func (s *sockets[S, V]) push(ctx context.Context, conn *websocket.Conn, views <-chan savepoint.State[V]) error {
	var state savepoint.State[V]
	var sent []byte
	beat := time.Tick(heartbeat)
	for {
		var u update
		select {
		case <-ctx.Done():
			return nil
		case <-beat:
		case state = <-views:
			data, err := json.Marshal(state.Value)
			if err != nil {
				slog.Error("a view cannot be encoded", "id", state.ID, "error", err)
				return err
			}
			if bytes.Equal(data, sent) {
				continue // A message would reveal that a hidden move was made.
			}
			u.View, sent = data, data
		}
		if sent != nil {
			u.Left = max(0, time.Until(s.deadline(state)).Milliseconds())
		}
		if err := send(conn, u); err != nil {
			return err
		}
	}
}

// serveMoves replies to requests in order. To have one sent again, it ends the connection, so the
// client needs only one way to recover.
func (s *sockets[S, V]) serveMoves(ctx context.Context, conn *websocket.Conn, id, player string) error {
	for {
		// Close ends this read. Canceling it would drop the connection without a status.
		var req request
		if err := wsjson.Read(context.Background(), conn, &req); err != nil {
			return err
		}
		refused, err := s.move(ctx, id, player, req)
		if err != nil {
			return err
		}
		if err := send(conn, reply{req.Key, refused}); err != nil {
			return err
		}
	}
}

// move stores a move, or returns why it is refused. An error means "send it again".
func (s *sockets[S, V]) move(ctx context.Context, id, player string, req request) (refused string, err error) {
	event := s.parse(req.Move)
	if event == nil || req.Key == "" || len(req.Key) > maxKey {
		return "the server does not understand this move; reload the page", nil
	}
	_, err = s.games.Append(ctx, id, event,
		savepoint.By(player), savepoint.Key(player+"/"+req.Key), savepoint.MustExist())
	if no, ok := errors.AsType[*savepoint.RefusedError](err); ok {
		return cmp.Or(no.Why.Error(), "this move is not allowed"), nil // "" would mean that it is stored.
	}
	if err == nil || ctx.Err() != nil || isAny(err, temporary...) {
		return "", err
	}
	slog.Error("a move has failed", "id", id, "error", err) // The text may reveal hidden state.
	if p, ok := errors.AsType[*savepoint.PanicError](err); ok {
		slog.Error("the rules have panicked", "id", id, "stack", string(p.Stack))
	}
	return "the server cannot confirm this move", nil
}

// temporary lists the errors after which the same request can succeed.
var temporary = []error{
	savepoint.ErrClosed, savepoint.ErrInDoubt, savepoint.ErrBusy, savepoint.ErrAborted,
	savepoint.ErrDiskFull, savepoint.ErrUnavailable, savepoint.ErrStopped,
	savepoint.ErrConflict, // Without IfSeq, it means that another server has written first.
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func send(conn *websocket.Conn, message any) error {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	return wsjson.Write(ctx, conn, message)
}
