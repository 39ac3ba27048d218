package swarm

import (
	"errors"
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
)

// A sighting is what the database shows of a game whose exact state the model does not know,
// because of a kill or of concurrent calls. It selects one of the states that are possible.
type sighting struct {
	seq     uint64 // 0 if the game does not exist
	state   *game  // nil if it is deleted
	entries []entry
	tagged  []uint64
	times   map[uint64]int64 // of the records that are in the log or have a snapshot, by seq
}

func (s sighting) String() string {
	if s.state == nil {
		return fmt.Sprintf("seq %d without a state", s.seq)
	}
	var log []string
	for _, e := range s.entries[max(0, len(s.entries)-8):] {
		log = append(log, fmt.Sprint(e.Seq, ":", e.Name, ":", e.Actor))
	}
	state := fmt.Sprint(*s.state)
	return fmt.Sprintf("seq %d, tagged %v, log %v, state %.200s", s.seq, s.tagged, log, state)
}

// sight reads a game. Only its timer may write to it concurrently, and retention may shorten its
// log.
func (w *world) sight(n name) sighting {
	for {
		s := w.sightAt(n, w.listedSeq(n))
		if s.seq == w.listedSeq(n) {
			return s
		}
	}
}

// listedSeq returns the latest durable seq of a game, or 0 if the game does not exist.
func (w *world) listedSeq(n name) (seq uint64) {
	for head, err := range w.stores[n.Kind].List(ctx, sp.ListOptions{Deleted: true}) {
		if head.ID == n.ID || !errors.Is(err, keystore.ErrNoKey) {
			w.must("List", err)
		}
		if head.ID == n.ID {
			seq = head.Seq
		}
	}
	return seq
}

func (w *world) sightAt(n name, seq uint64) sighting {
	store, s := w.stores[n.Kind], sighting{seq: seq, times: map[uint64]int64{}}
	if seq == 0 {
		return s
	}
	if st, err := store.load(n.ID); !errors.Is(err, sp.ErrDeleted) {
		w.must("Load", err)
		s.state = &st.Value
	}
	for e, err := range store.events(n.ID, sp.EventRange{InFile: true}) {
		if !isAny(err, sp.ErrNewer, sp.ErrUnsupported, sp.ErrCompacted) {
			w.must("Events", err)
			if w.keeps(n) { // A redaction may have changed only earlier states.
				if st, err := store.at(n.ID, sp.AtSeq(e.Seq)); err == nil {
					e.state = &st.Value
				}
			}
			s.entries, s.times[e.Seq] = append(s.entries, e), e.Time.UnixMicro()
		}
	}
	snapshots := w.snapshots(n)
	for _, info := range snapshots {
		s.times[info.Seq] = info.Updated.UnixMicro()
	}
	s.tagged = taggedSeqs(snapshots)
	return s
}

// shows reports whether the game may be m.
func (s sighting) shows(m *machine) bool {
	switch {
	case s.seq != m.seq() || (s.state == nil) != (m.missing() != nil):
		return false
	case m == nil:
		return true
	case s.state != nil && !s.state.equal(m.last().State):
		return false
	case !slices.Equal(s.tagged, m.sortedTags()):
		return false
	}
	// Only the time of its record tells whether a rollback was canceled before or after a kill.
	for seq := m.First + 1; seq <= m.seq(); seq++ {
		if t, seen := s.times[seq]; seen && m.record(seq).Reinstated && t != m.record(seq).Time {
			return false
		}
	}
	return !slices.ContainsFunc(s.entries, func(e entry) bool {
		if e.Seq <= m.First {
			return true
		}
		r := m.record(e.Seq)
		return e.Actor != r.Actor || e.Key != r.storedKey() || e.Joint != r.Joint ||
			(e.move != nil && *e.move != r.Move) || (e.state != nil && !e.state.equal(r.State) && !e.state.equal(m.payload(r)))
	})
}
