package inspect

import (
	"net/http"
	"time"
)

// followEvery returns how often a machine that is followed is looked at: ten times a second, and less often while many pages are open, so that together
// they take little from the games.
func (h *handler) followEvery() time.Duration {
	return min(max(time.Duration(len(h.streams))*25*time.Millisecond, 100*time.Millisecond), 3*time.Second)
}

// follow sends the timeline of a machine after a record, and then what is added to it. A client that is further behind than a timeline is long, or that has
// records which the machine has no more, gets the event "reset" with the newest record, after which the stream goes on.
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
	s, end, err := h.open(w, r)
	if err != nil {
		return err
	}
	defer end()
	for sent := (time.Time{}); ok; head, ok = h.head(ctx, kind, id) { // until it is purged, or the database is closed
		var b []byte
		switch {
		case head.Seq < after || head.Seq-after > mostRecords:
			b = appendEvent(b, "reset", head.Seq)
		case head.Seq > after:
			t := newTimeline(&head)
			if h.fill(ctx, t, &head, after) != nil {
				return nil
			}
			b = appendEvent(b, "records", t)
		case time.Since(sent) >= time.Second: // the client sees that the server is there, and one that has gone is noticed
			b = appendEvent(b, "alive", after)
		}
		if b != nil {
			after, sent, err = head.Seq, time.Now(), s.write(b)
		}
		if err != nil || !s.wait(h.followEvery()) {
			break
		}
	}
	return nil
}
