package inspect

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// findTime limits how long one request searches a game, not counting the replay up to its first
// state.
const findTime = 250 * time.Millisecond

// A finding is one page of the results of a search for moves.
type finding struct {
	Runs     runs     `json:"runs"`     // the records that match
	To       uint64   `json:"to"`       // the last record that was searched
	More     bool     `json:"more"`     // more records follow To
	Unread   uint64   `json:"unread"`   // records that could not be compared
	Unknown  []string `json:"unknown"`  // field names that occurred in no state
	Textless []string `json:"textless"` // fields that are compared with text, but held none

	query url.Values
	head  savepoint.Head
}

// runs is a set of seqs, stored as the first and last seq of each consecutive run.
type runs [][2]uint64

func (r *runs) add(seq uint64) {
	if n := len(*r); n > 0 && (*r)[n-1][1]+1 == seq {
		(*r)[n-1][1] = seq
	} else {
		*r = append(*r, [2]uint64{seq, seq})
	}
}

// find serves a search for moves within one game. A move matches if it has the requested event and
// actor, and the state after it satisfies the conditions in the parameter "where". The search
// starts after the seq in the parameter "after".
func (h *handler) find(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	conditions, err := parseWhere(q.Get("where"))
	if err != nil {
		return err
	}
	f := finding{Runs: runs{}, query: q}
	if f.To, err = seqOf(q, "after"); err != nil {
		return err
	}
	var ok bool
	if f.head, ok = h.head(ctx, q.Get("kind"), q.Get("id")); !ok {
		return h.missing(ctx, q.Get("kind"), q.Get("id"))
	}
	if base := h.base(ctx, &f.head); f.To > 0 && f.To < base { // A compaction has overtaken the search.
		f.Unread, f.To = base-f.To, base
	}
	if conditions == nil {
		err = h.findRecords(ctx, &f)
	} else {
		err = h.findStates(ctx, &f, conditions)
	}
	if err != nil {
		return err
	}
	f.More, f.Unknown, f.Textless = f.To < f.head.Seq, conditions.unknown(), conditions.textless()
	return writeJSON(w, &f)
}

func (f *finding) wants(m *savepoint.Meta) bool {
	q := f.query
	return (!q.Has("event") || q.Get("event") == display.EventName(m)) && (!q.Has("actor") || q.Get("actor") == m.Actor)
}

func (h *handler) findRecords(ctx context.Context, f *finding) error {
	start := time.Now()
	for rec, err := range h.db.Events(ctx, f.head.Kind, f.head.ID, savepoint.EventRange{After: f.To, To: f.head.Seq, InFile: true}) {
		bridge.Of(h.db).NoticeCorrupt(ctx, err)
		if g, ok := errors.AsType[*savepoint.GapError](err); ok {
			f.Unread += g.To - g.From + 1
			continue
		}
		if rec.Seq == 0 {
			return err
		}
		f.To = rec.Seq
		if f.wants(&rec.Meta) {
			f.Runs.add(rec.Seq)
		}
		if time.Since(start) > findTime {
			return nil
		}
	}
	f.To = f.head.Seq
	return nil
}

// findStates searches by replaying the game. If the replay fails, it resumes at the next stored
// state.
func (h *handler) findStates(ctx context.Context, f *finding, conditions where) error {
	kind := f.head.Kind
	id := f.head.ID
	base := h.base(ctx, &f.head)
	var start time.Time
	texts := display.NewReader(h.db)
	for from := f.To; from <= f.head.Seq && f.To < f.head.Seq; from = h.storedAfter(ctx, &f.head, max(from, f.To)) {
		for st, err := range h.textStates(ctx, texts, kind, id, savepoint.AtSeq(from)) {
			if errors.Is(err, savepoint.ErrClosed) || ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			}
			if err != nil || st.Seq > f.head.Seq {
				break
			}
			match := conditions.holds(st.text)
			if st.Seq <= f.To { // the state that the first move is compared with
				continue
			}
			if match && (f.query.Has("event") || f.query.Has("actor")) {
				rec, ok := h.record(ctx, texts, kind, id, st.Seq)
				match = ok && f.wants(&rec.Meta)
			}
			if match {
				f.Runs.add(st.Seq)
			}
			f.Unread, f.To = f.Unread+max(base, st.Seq-1)-max(base, f.To), st.Seq
			if start.IsZero() {
				start = time.Now()
			}
			if f.To == f.head.Seq || time.Since(start) > findTime {
				return nil
			}
		}
	}
	f.Unread, f.To = f.Unread+f.head.Seq-min(max(base, f.To), f.head.Seq), f.head.Seq
	return nil
}

// storedAfter returns the seq of the first record after seq for which a full state is stored, in a
// snapshot or in the log. It returns head.Seq+1 if there is none.
func (h *handler) storedAfter(ctx context.Context, head *savepoint.Head, seq uint64) uint64 {
	next := head.Seq + 1
	for s, err := range h.db.Snapshots(ctx, head.Kind, head.ID, savepoint.SnapshotRange{}) {
		if err == nil && s.Err == nil && s.Seq > seq {
			next = min(next, s.Seq)
		}
	}
	for rec, err := range h.db.Events(ctx, head.Kind, head.ID, savepoint.EventRange{After: seq, To: next, InFile: true}) {
		if err == nil && rec.Name == record.Replaced {
			return rec.Seq
		}
	}
	return next
}
