package inspect

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sort"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
)

// maxSearchTime limits the search for the nearest state.
const maxSearchTime = 3 * time.Second

// nearest serves the seq of the state nearest to the point "at" that can be shown, in the view
// that the parameter "as" names. The response is empty if the search finds none.
func (h *handler) nearest(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	at, err := parsePoint(q.Get("at"))
	if err != nil {
		return err
	}
	head, ok := h.head(r.Context(), q.Get("kind"), q.Get("id"))
	if !ok {
		return h.missing(r.Context(), q.Get("kind"), q.Get("id"))
	}
	first := h.base(r.Context(), &head) + 1
	hasLog := first <= head.Seq
	snapshots := h.snapshotSeqs(r.Context(), &head)
	s := nearestSearch{target: h.seqAt(r.Context(), &head, at), first: first, last: head.Seq}

	ctx, cancel := context.WithTimeout(r.Context(), maxSearchTime)
	defer cancel()
	isListed := func(seq uint64) bool { // The page can go only to the seqs in its timeline.
		if slices.Contains(snapshots, seq) {
			return !hasLog || seq >= first
		}
		_, ok := h.timeOf(ctx, &head, seq)
		return ok
	}
	p := prober{h: h, head: &head, query: q}
	s.try = func(seq uint64) bool {
		return ctx.Err() == nil && isListed(seq) && p.canShow(ctx, seq)
	}
	if hasLog {
		s.inLog(snapshots)
	} else {
		s.among(snapshots)
	}
	return writeJSON(w, struct {
		Seq uint64 `json:"seq,omitempty"`
	}{s.best})
}

func (h *handler) snapshotSeqs(ctx context.Context, head *savepoint.Head) (seqs []uint64) {
	for s, err := range h.db.Snapshots(ctx, head.Kind, head.ID, savepoint.SnapshotRange{}) {
		if err == nil && s.Err == nil {
			seqs = append(seqs, s.Seq)
		}
	}
	slices.Sort(seqs)
	return seqs
}

// A prober tests whether states of one machine can be shown. It remembers where a replay stops,
// because every failed read costs time and counts against the database's health.
type prober struct {
	h       *handler
	head    *savepoint.Head
	query   url.Values
	blocked [][2]uint64 // from a record that stops a replay up to, but not including, the next stored state
}

// canShow reports whether the address "states" serves exactly the state after a record.
func (p *prober) canShow(ctx context.Context, seq uint64) bool {
	for _, b := range p.blocked {
		if b[0] <= seq && seq < b[1] {
			return false
		}
	}
	st, err := p.h.stateAt(ctx, display.NewReader(p.h.db), p.query, moment{Point: savepoint.AtSeq(seq)})
	if from, ok := failedEvent(err); ok {
		p.blocked = append(p.blocked, [2]uint64{from, p.h.storedAfter(ctx, p.head, seq)})
	}
	return err == nil && st.Behind == 0
}

// failedEvent returns the seq of the event at which a replay has stopped with err.
func failedEvent(err error) (seq uint64, ok bool) {
	if e, ok := errors.AsType[*savepoint.ProgramError](err); ok {
		return e.Seq, e.Part == "event"
	}
	if e, ok := errors.AsType[*savepoint.CorruptError](err); ok {
		return e.Seq, e.Part == "event"
	}
	return 0, false
}

// seqAt returns the seq that a point refers to. For a time whose record is not readable, it returns
// an earlier seq, which may be 0.
func (h *handler) seqAt(ctx context.Context, head *savepoint.Head, at moment) (seq uint64) {
	switch {
	case at.numbered:
		return at.seq
	case at.time.IsZero():
		return head.Seq
	}
	base := h.base(ctx, head)
	earlier := sort.Search(int(head.Seq-base), func(i int) bool {
		written, ok := h.timeOf(ctx, head, base+1+uint64(i))
		return ok && written.After(at.time)
	})
	if earlier > 0 {
		return base + uint64(earlier)
	}
	for s, err := range h.db.Snapshots(ctx, head.Kind, head.ID, savepoint.SnapshotRange{}) {
		if err == nil && s.Err == nil && !s.Updated.After(at.time) {
			seq = max(seq, s.Seq)
		}
	}
	return seq
}

// timeOf returns the time of a record. ok is false if the record is missing or corrupt.
func (h *handler) timeOf(ctx context.Context, head *savepoint.Head, seq uint64) (_ time.Time, ok bool) {
	for rec, err := range h.db.Events(ctx, head.Kind, head.ID, savepoint.EventRange{After: seq - 1, To: seq}) {
		if rec.Seq == seq && !as[*savepoint.GapError](err) { // A record that cannot be decoded still has its Meta.
			return rec.Time, true
		}
	}
	return time.Time{}, false
}
