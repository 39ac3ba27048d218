package inspect

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/text/sse"
)

// maxStreams limits the number of open streams.
const maxStreams = 256

var errStreams = errors.New("too many inspector pages are open")

// stream responds with a stream of server-sent events, and calls run to send the events. It returns
// an error only if the stream cannot be opened.
func (h *handler) stream(w http.ResponseWriter, r *http.Request, run func(*sse.Stream)) error {
	if r.Method != http.MethodGet {
		return wrongf("use GET: this is a stream")
	}
	select {
	case h.streams <- struct{}{}:
		defer func() { <-h.streams }()
	default:
		return errStreams
	}
	s := sse.Open(w, r, time.Second)
	defer s.Close()
	run(s)
	return nil
}

// wait waits until the clock reaches a multiple of every, so that all streams wake together. It
// reports whether the stream is still open.
func wait(s *sse.Stream, every time.Duration) bool {
	now := time.Now()
	select {
	case <-s.Context().Done():
		return false
	case <-time.After(now.Truncate(every).Add(every).Sub(now)):
		return true
	}
}

// An event is one server-sent event, which updates a live view. It is unrelated to the events of a
// machine.
type event struct {
	name string
	data []byte // JSON
}

func newEvent(name string, v any) event {
	data, _ := json.Marshal(v) // cannot fail for this package's types
	return event{name, data}
}

// send writes events to a stream.
func send(s *sse.Stream, events []event) error {
	if len(events) == 0 {
		return nil
	}
	var b []byte
	for _, e := range events {
		b = sse.Append(b, e.name, e.data)
	}
	return s.Send(b)
}

// isPoll reports whether a request asks for the current events instead of a stream. The inspector's
// own page always polls: a stream would hold one of the browser's six connections to the server,
// and would not pass through a buffering proxy or a ResponseWriter that cannot flush.
func isPoll(r *http.Request) bool { return r.URL.Query().Has("poll") }

// writeEvents answers a poll with a JSON object that has one member per event, in order.
func writeEvents(w http.ResponseWriter, events []event) error {
	b := []byte{'{'}
	for i, e := range events {
		b = fmt.Appendf(display.JSON{}.Comma(b, i), "%q:%s", e.name, e.data)
	}
	return writeBytes(w, append(b, '}'))
}
