package inspect

import (
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/liap-tui/savepoint/internal/sse"
)

// mostStreams limits the number of open streams.
const mostStreams = 256

var errStreams = errors.New("too many pages are open")

// stream replies with the server-sent events that send writes. It returns an error only if the
// stream cannot be opened.
func (h *handler) stream(w http.ResponseWriter, r *http.Request, send func(*sse.Stream)) error {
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
	send(s)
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

func appendEvent(b []byte, event string, v any) []byte {
	data, _ := json.Marshal(v) // cannot fail for this package's types
	return sse.Append(b, event, data)
}
