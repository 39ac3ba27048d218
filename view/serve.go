package view

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/text/sse"
)

const heartbeat = 5 * time.Second

// Serve replies to a request with a stream of server-sent events that shows a machine to a viewer.
// Call it from a handler that has authenticated the viewer. The HTTP status is always 200, because
// a browser's EventSource cannot read the status. The events are:
//
//	message  the view as JSON: immediately, and again whenever that JSON changes
//	alive    a heartbeat without data, every five seconds
//	gone     the machine does not exist or was deleted; the client should not reconnect
//
// If the stream ends without "gone", the client should reconnect, and then gets the current view.
// testdata/follow.js has browser code that does so.
//
// So that the viewer cannot detect hidden moves, the stream contains no head, sequence number or
// error text. For the same reason, a move that leaves the viewer's JSON unchanged sends nothing and
// does not affect the timing of the heartbeat. Errors go to the database's log.
//
// Serve returns when the client disconnects, the http.Server shuts down or the database is closed.
// A slow client skips views and delays no one else; one that accepts no data for ten seconds is
// dropped. Server.WriteTimeout does not apply. Middleware that wraps w should provide an Unwrap
// method, as described at [http.NewResponseController].
//
// Without Unwrap, write deadlines cannot be set. If the wrapper cannot flush either, each request
// returns one view, so browsers poll; the log reports that.
//
// The response has the header "X-Accel-Buffering: no", which turns off buffering in nginx. Its
// "retry:" line tells an EventSource to wait a random 200 to 600 ms before it reconnects.
func (v *View[S, V]) Serve(w http.ResponseWriter, r *http.Request, id, viewer string) {
	v.ServeFunc(w, r, id, viewer, nil)
}

// ServeFunc is like [View.Serve], but passes each view to the message function and sends the result
// instead, for example to add the time left on a turn clock. As in Serve, something is sent only
// when the view changes. If the result includes parts of the Head, such as the sequence number, the
// viewer may detect moves that the view hides. If message is nil, the view is sent.
func (v *View[S, V]) ServeFunc(w http.ResponseWriter, r *http.Request, id, viewer string, message func(savepoint.State[V]) any) {
	stream := sse.Open(w, r, heartbeat)
	defer stream.Close()
	log := bridge.Of(v.games.DB()).Logger()
	switch err := v.stream(stream, id, viewer, message); {
	case errors.Is(err, http.ErrNotSupported):
		v.cannotFlush.Do(func() {
			log.Error("cannot stream a view because the ResponseWriter cannot be flushed, so clients have to poll: if middleware wraps the ResponseWriter, add an Unwrap method to the wrapper",
				"kind", v.games.Kind(), "writer", fmt.Sprintf("%T", w))
		})
	case stream.Context().Err() != nil, errors.Is(err, savepoint.ErrClosed):
	case errors.Is(err, savepoint.ErrNotFound), errors.Is(err, savepoint.ErrBadID):
		_ = stream.Send(sse.Append(nil, "gone", nil)) // A client that misses it reconnects.
	default:
		log.Error("cannot stream a view of a machine to a client; closing the stream", "kind", v.games.Kind(), "id", id, "error", err)
	}
}

// stream sends messages until an error occurs. It compares views by their JSON, which is exactly
// what the client can observe of them.
func (v *View[S, V]) stream(stream *sse.Stream, id, viewer string, message func(savepoint.State[V]) any) error {
	var last []byte
	for seen, err := range v.Watch(stream.Context(), id, viewer) {
		if err != nil {
			return err
		}
		data, err := json.Marshal(&seen.Value)
		if err != nil {
			return fmt.Errorf("encode the view: %w", err)
		}
		if bytes.Equal(data, last) {
			continue
		}
		last = data
		if message != nil {
			if data, err = json.Marshal(message(seen)); err != nil {
				return fmt.Errorf("encode the message: %w", err)
			}
		}
		if err := stream.Send(sse.Append(nil, "", data)); err != nil {
			return err
		}
	}
	return nil
}
