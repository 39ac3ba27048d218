package inspect

import (
	"net/http"
	"time"

	"github.com/liap-tui/savepoint/internal/sse"
)

// followEvery returns how often a machine that is followed is looked at: ten times a second, and less often while many pages are open, so that together
// they take little from the games.
func (h *handler) followEvery() time.Duration {
	return min(max(time.Duration(len(h.streams))*25*time.Millisecond, 100*time.Millisecond), 3*time.Second)
}

// follow sends a machine's timeline after a record, and then each addition to it. A client that is
// more than one timeline behind, or that has records which no longer exist, gets the event "reset"
// with the latest seq, and the stream continues from there.
func (h *handler) follow(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	kind, id := q.Get("kind"), q.Get("id")
	after, err := seqOf(q, "after")
	if err != nil {
		return err
	}
	head, ok := h.head(ctx, kind, id)
	if !ok {
		return h.missing(ctx, kind, id)
	}
	return h.stream(w, r, func(s *sse.Stream) {
		for ; ok; head, ok = h.head(ctx, kind, id) { // until it is purged or the database is closed
			var b []byte
			switch {
			case head.Seq < after || head.Seq-after > mostRecords:
				b = appendEvent(b, "reset", head.Seq)
			case head.Seq > after:
				t := newTimeline(&head)
				if h.fill(ctx, t, &head, after) != nil {
					return
				}
				b = appendEvent(b, "records", t)
			}
			after = head.Seq
			if b != nil && s.Send(b) != nil || !wait(s, h.followEvery()) {
				return
			}
		}
	})
}
