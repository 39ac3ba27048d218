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
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// nearestTime is how long one request searches for the nearest state before it pauses.
const nearestTime = time.Second

// A nearestState is the result of a search for the nearest state that can be shown.
type nearestState struct {
	Seq    uint64 `json:"seq,omitempty"`    // 0 if none was found
	Resume uint64 `json:"resume,omitempty"` // where to continue; 0 if Seq is final
}

// nearest serves the seq of the state nearest to the point "at" that can be shown, in the view
// that the parameter "as" names. The parameter "resume" continues a search that has paused.
func (h *handler) nearest(w http.ResponseWriter, r *http.Request) error {
	ctx, q := r.Context(), r.URL.Query()
	at, err := parsePoint(q.Get("at"))
	if err != nil {
		return err
	}
	resume, err := seqOf(q, "resume")
	if err != nil {
		return err
	}
	head, ok := h.head(ctx, q.Get("kind"), q.Get("id"))
	if !ok {
		return h.missing(ctx, q.Get("kind"), q.Get("id"))
	}
	// The page can go only to the seqs in its timeline: the log, or else the snapshots.
	p := prober{h: h, head: &head, query: q, texts: display.NewReader(h.db)}
	s := nearestSearch{first: h.base(ctx, &head) + 1, last: head.Seq}
	if s.first > s.last {
		s.first, p.onlySnapshots = 1, true
	}
	p.snapshots = h.snapshotSeqs(ctx, &head, s.first)
	s.target = min(max(h.seqAt(ctx, &head, at), s.first), s.last)
	s.try = func(seq uint64) bool { return p.canShow(ctx, seq) }
	start := time.Now()
	s.late = func() bool { return p.err != nil || time.Since(start) > nearestTime }
	if resume == 0 {
		s.sample(p.snapshots)
	}
	resume = s.scan(resume)
	if p.err != nil {
		return p.err
	}
	return writeJSON(w, nearestState{s.best, resume})
}

// snapshotSeqs returns the seqs of a machine's intact snapshots from first on, in ascending order.
func (h *handler) snapshotSeqs(ctx context.Context, head *savepoint.Head, first uint64) (seqs []uint64) {
	for s, err := range h.db.Snapshots(ctx, head.Kind, head.ID, savepoint.SnapshotRange{}) {
		if err == nil && s.Err == nil && s.Seq >= first {
			seqs = append(seqs, s.Seq)
		}
	}
	slices.Sort(seqs)
	return seqs
}

// A prober tests whether states of one machine can be shown. It remembers the events on which the
// game's code fails, so that it does not repeat a replay that is bound to stop there.
type prober struct {
	h             *handler
	head          *savepoint.Head
	query         url.Values
	texts         *display.Reader
	snapshots     []uint64
	onlySnapshots bool // the machine has no log

	blocked [][2]uint64 // from such an event up to, but not including, the next stored state
	err     error       // why a test has had no result
}

// canShow reports whether the timeline has a seq, and the address "states" serves exactly its state.
func (p *prober) canShow(ctx context.Context, seq uint64) bool {
	_, isSnapshot := slices.BinarySearch(p.snapshots, seq)
	isBlocked := slices.ContainsFunc(p.blocked, func(b [2]uint64) bool { return b[0] <= seq && seq < b[1] })
	if isBlocked || (p.onlySnapshots && !isSnapshot) {
		return false
	}
	st, err := p.h.stateAt(ctx, p.texts, p.query, moment{Point: savepoint.AtSeq(seq)})
	failed, isProgram := errors.AsType[*savepoint.ProgramError](err)
	switch {
	case ctx.Err() != nil:
		p.err = ctx.Err()
	case err == nil && st.Behind == 0:
		_, hasRecord := p.h.timeOf(ctx, p.head, seq)
		return isSnapshot || hasRecord
	case isProgram && failed.Part == "event":
		p.block(ctx, failed.Seq)
	case whyOf(err) == whyUnavailable:
		p.err = err
	}
	return false
}

// block notes that the states from the event at seq on fail, as far as they are computed from it.
func (p *prober) block(ctx context.Context, seq uint64) {
	if slices.ContainsFunc(p.blocked, func(b [2]uint64) bool { return b[0] == seq }) {
		return
	}
	end := p.head.Seq + 1
	if i, _ := slices.BinarySearch(p.snapshots, seq); i < len(p.snapshots) {
		end = p.snapshots[i]
	}
	err := bridge.Of(p.h.db).Records(ctx, p.head.Kind, p.head.ID, seq+1, end, func(later uint64, e *record.Envelope) bool {
		if e.Standalone() || e.Recorded() || e.Name == record.Changed { // Its state needs no Apply.
			end = min(end, later)
		}
		return later < end
	})
	if err == nil {
		p.blocked = append(p.blocked, [2]uint64{seq, end})
	}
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
