package inspect

import (
	"net/http"
	"sort"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/feature/timers/scheduler"
)

// An outage is a period in which players could not move, in Unix microseconds.
type outage struct {
	Seq   uint64 `json:"seq"` // the machine's first record after the outage began
	From  int64  `json:"from"`
	To    int64  `json:"to"`
	Cause string `json:"cause"`
}

// appendOutages appends the outages that began between the record m and the one before it.
func appendOutages(list []outage, all scheduler.Outages, m *savepoint.Meta) []outage {
	from, to := m.Time.Add(-m.Took).UnixMicro(), m.Time.UnixMicro()
	first := sort.Search(len(all), func(i int) bool { return all[i].From >= from })
	for _, o := range all[first:] {
		if o.From >= to {
			break
		}
		list = append(list, outage{m.Seq, o.From, o.To, o.Cause.String()})
	}
	return list
}

// A deadline is the JSON form of a scheduler.Deadline, with the time at which the timer fired.
type deadline struct {
	Since int64 `json:"since"`
	Due   int64 `json:"due"`
	Fired int64 `json:"fired"`
	Added int64 `json:"added"`
	Down  int64 `json:"down"`
}

// deadline serves the deadline of the timer whose event is the record in the parameter "at". It is
// not part of the timeline, because each deadline costs a replay.
func (h *handler) deadline(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	kind, id := q.Get("kind"), q.Get("id")
	seq, err := seqOf(q, "at")
	if err != nil {
		return err
	}
	if _, ok := h.head(ctx, kind, id); !ok {
		return h.missing(ctx, kind, id)
	}
	rec, _ := h.record(ctx, display.NewReader(h.db), kind, id, seq) // Its Meta is enough.
	if rec.Origin != savepoint.OriginTimeout {
		return wrongf("at is %d: use the number of a record whose origin is timeout", seq)
	}
	fired := rec.Time.UnixMicro()
	d, err := bridge.Of(h.db).Deadline(ctx, kind, id, seq, fired)
	if err != nil {
		answer := map[string]string{"unknown": plain(err)}
		before := moment{Point: savepoint.AtSeq(seq - 1), numbered: true, seq: seq - 1}
		if _, err := h.docAt(ctx, kind, id, before.Point); err != nil {
			answer["why"] = h.explain(ctx, q, before, err).why
		}
		return writeJSON(w, answer)
	}
	return writeJSON(w, deadline{d.Since, d.Due, fired, d.Added, d.Down})
}
