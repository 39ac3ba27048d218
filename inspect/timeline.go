package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
)

// A long history is served at two levels of detail. One range of up to mostRecords records is
// listed record by record. The entire history is summarized by an outline, which is the phase at
// outlinePoints evenly spaced records. The cost of both is independent of the history's length.
const (
	mostRecords   = 10_000 // in one part
	outlinePoints = 200
)

// A timeline is the history of a machine without the event payloads. It stores one column per
// property, so that a game of 10,000 moves takes about 100 KB. Names are listed once, and the
// columns hold indexes into those lists.
type timeline struct {
	Head      json.RawMessage   `json:"head"`
	Base      uint64            `json:"base,omitempty"`    // the log begins after this record
	After     uint64            `json:"after"`             // the part begins after this record
	To        uint64            `json:"to"`                // and ends with this one
	Outline   []int             `json:"outline,omitempty"` // for a history longer than a part: phases at even intervals, -1 if unreadable
	Events    []string          `json:"events"`
	Actors    []string          `json:"actors"`
	Players   map[string]string `json:"players,omitempty"` // the names of actors; see ViewOf
	Phases    []string          `json:"phases"`
	Runs      runs              `json:"runs"`  // the seqs of the records
	Event     []int             `json:"event"` // one entry per record
	Actor     []int             `json:"actor"`
	Phase     []int             `json:"phase"` // the phase after the record
	Time      []int64           `json:"time"`  // in microseconds: Unix time for the first record, then deltas
	Snapshots []uint64          `json:"snapshots"`
	Reasons   map[uint64]string `json:"reasons,omitempty"` // for tagged snapshots
	Marks     []errorMark       `json:"marks"`
	Gaps      []gap             `json:"gaps"`
	Timeouts  []uint64          `json:"timeouts,omitempty"` // the seqs of the records with OriginTimeout
	Outages   []outage          `json:"outages,omitempty"`
	Fields    []string          `json:"fields,omitempty"`  // the keys that paths show as fields
	Problem   string            `json:"problem,omitempty"` // an error with the machine itself; there may be more records

	names   map[string]map[string]int
	last    int64
	logless bool // the kind stores no records
}

// An errorMark describes a record that Store.Mark has added. The record at Seq marks the record at
// Marked as the cause of an error.
type errorMark struct {
	Seq    uint64 `json:"seq"`
	Marked uint64 `json:"marked"`
	Error  string `json:"error"`
}

// gap is a part of the log that cannot be read.
type gap struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	Why  string `json:"why"`
}

func newTimeline(head *savepoint.Head) *timeline {
	return &timeline{Head: display.AppendHead(nil, head, nil), To: head.Seq, Reasons: map[uint64]string{},
		Events: []string{}, Actors: []string{}, Phases: []string{}, Runs: runs{}, Event: []int{}, Actor: []int{}, Phase: []int{}, Time: []int64{},
		Snapshots: []uint64{}, Marks: []errorMark{}, Gaps: []gap{}, names: map[string]map[string]int{"event": {}, "actor": {}, "phase": {}}}
}

// timeline serves up to mostRecords records of a machine's history. They follow the seq in the
// parameter "after", or surround the seq in the parameter "around". With neither parameter, they
// are the latest records.
func (h *handler) timeline(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	after, err := seqOf(q, "after")
	if err != nil {
		return err
	}
	around, err := seqOf(q, "around")
	if err != nil {
		return err
	}
	head, ok := h.head(ctx, q.Get("kind"), q.Get("id"))
	if !ok {
		return h.missing(ctx, q.Get("kind"), q.Get("id"))
	}
	t := newTimeline(&head)
	t.Fields = display.NewReader(h.db).FieldNames(ctx, head.Kind)
	for _, p := range h.phaseOrder(ctx, head.Kind) {
		index(&t.Phases, t.names["phase"], p)
	}
	t.Base = h.base(ctx, &head)
	if head.Seq-t.Base > mostRecords && h.outline(ctx, t, &head) {
		if !q.Has("after") {
			after = head.Seq - mostRecords
		}
		if q.Has("around") {
			after = min(head.Seq-mostRecords, around-min(around, mostRecords/2))
		}
		after = max(after, t.Base)
		t.To = min(head.Seq, after+mostRecords)
	}
	if err := h.fill(ctx, t, &head, after); err != nil {
		return err
	}
	return writeJSON(w, t)
}

// base returns the seq after which a machine's log begins, or 0 if its head is corrupt.
func (h *handler) base(ctx context.Context, head *savepoint.Head) uint64 {
	_, base, _ := bridge.Of(h.db).DurableHead(ctx, head.Kind, head.ID)
	return min(base, head.Seq)
}

// outline fills t.Outline with the machine's phase at evenly spaced records. It returns false if
// the machine's kind stores no records.
func (h *handler) outline(ctx context.Context, t *timeline, head *savepoint.Head) bool {
	for i := range uint64(outlinePoints) {
		seq, phase := t.Base+(head.Seq-t.Base)*i/outlinePoints, -1
		for rec, err := range h.db.Events(ctx, head.Kind, head.ID, savepoint.EventRange{After: seq, To: seq + 1}) {
			if errors.Is(err, savepoint.ErrUnsupported) {
				return false
			} else if err == nil {
				phase = index(&t.Phases, t.names["phase"], rec.To)
			}
		}
		t.Outline = append(t.Outline, phase)
	}
	return true
}

// fill adds to t the machine's records and snapshots whose seq is greater than after, up to and
// including t.To.
func (h *handler) fill(ctx context.Context, t *timeline, head *savepoint.Head, after uint64) error {
	kind, id := head.Kind, head.ID
	t.After = after
	if after >= t.To {
		return nil
	}
	outages := bridge.Of(h.db).Outages(ctx)
	for rec, err := range h.db.Events(ctx, kind, id, savepoint.EventRange{After: after, To: t.To, InFile: true}) {
		bridge.Of(h.db).NoticeCorrupt(ctx, err)
		g, isGap := errors.AsType[*savepoint.GapError](err)
		switch {
		case isGap:
			t.Gaps = append(t.Gaps, gap{g.From, g.To, plain(err)})
		case errors.Is(err, savepoint.ErrUnsupported): // only snapshots are kept
			t.logless = true
		case errors.Is(err, savepoint.ErrCorrupt) && rec.Seq == 0: // the head is corrupt; show the records that can be found
			t.Problem = plain(err)
		case err != nil && rec.Seq == 0:
			return explainedError{err, whyOf(err)}
		default: // a record that the application cannot decode still has its Meta
			t.add(&rec)
			t.Outages = appendOutages(t.Outages, outages, &rec.Meta)
		}
	}
	for s, err := range h.db.Snapshots(ctx, kind, id, savepoint.SnapshotRange{}) {
		bridge.Of(h.db).NoticeCorrupt(ctx, err, s.Err)
		if err == nil && s.Err == nil && s.Seq > after && s.Seq <= t.To {
			if len(s.Tags) > 0 && s.Reason != "" {
				t.Reasons[s.Seq] = s.Reason
			}
			t.Snapshots = append(t.Snapshots, s.Seq)
		}
	}
	slices.Sort(t.Snapshots)
	t.Players = h.players[kind].namesOf(ctx, h.db, head, t.Actors)
	return nil
}

func (t *timeline) add(r *savepoint.AnyRecord) {
	t.Runs.add(r.Seq)
	t.Event = append(t.Event, index(&t.Events, t.names["event"], display.EventName(&r.Meta)))
	t.Actor = append(t.Actor, index(&t.Actors, t.names["actor"], r.Actor))
	t.Phase = append(t.Phase, index(&t.Phases, t.names["phase"], r.To))
	us := r.Time.UnixMicro()
	t.Time = append(t.Time, us-t.last)
	t.last = us
	if r.Origin == savepoint.OriginTimeout {
		t.Timeouts = append(t.Timeouts, r.Seq)
	}
	if r.Marked > 0 {
		t.Marks = append(t.Marks, errorMark{r.Seq, r.Marked, r.Error})
	}
}

// index returns the index of name in list, appending it if it is missing.
func index(list *[]string, known map[string]int, name string) int {
	i, ok := known[name]
	if !ok {
		i = len(*list)
		known[name], *list = i, append(*list, name)
	}
	return i
}

// phaseOrder returns the phases of the named kind in the order in which the inspector displays
// them; see phaseOrders.
func (h *handler) phaseOrder(ctx context.Context, name string) []string {
	kinds, err := h.db.Kinds(ctx)
	if err != nil {
		return nil
	}
	for i := range kinds {
		if kinds[i].Name == name {
			return h.phases.of(ctx, h.db, &kinds[i])
		}
	}
	return nil
}
