package retainer

import (
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// expiryState is what passes remember about the expiry of one kind. Only the running pass uses it.
// Losing any of it can delay a deletion, but never causes one.
type expiryState struct {
	memos      map[uint64]*memo // by the machine's number; nil until the note has been read
	note       expiryNote
	inherited  []purging // note.Purging at the start of the pass
	unfinished []purging // found by this pass
}

// A memo spares a pass from reading the log and the archive of a machine of which nothing is due.
type memo struct {
	pos, base uint64 // of the head that it describes
	// These are the positions that must be old before the machine, its next segment and its next
	// snapshot expire. 0 means unknown, and engine.All never.
	activity, segments, snapshots uint64

	floor     uint64 // see Segments
	sightings []sighting
	visited   bool // by the current sweep
}

// A sighting states that a snapshot had been superseded by position Pos. A snapshot has no position
// of its own, and in a machine that stays in play, the records after it may never grow old.
type sighting struct {
	Number, Seq uint64
	Taken       int64
	Pos         uint64
}

// purging identifies a machine whose purge was confirmed, and may have deleted its key.
type purging struct{ Number, Pos uint64 }

type expiryNote struct {
	Sightings []sighting
	Purging   []purging
}

var expiryNotes = notes.Declare[expiryNote](notes.Spec{Name: record.NoteExpiry, What: "the progress of a kind's expiry", IfCorrupt: notes.Ignore,
	Removed: []string{"Vacuum"}})

var maxMemos = threshold.New("retention.maxMemos", 1<<16, 1)

const (
	maxSighted = 1 << 17 // replaces maxMemos for a machine with sightings
	maxNoted   = 1024    // entries in each list of the note
)

// recall returns what is still known about a machine.
func (x *expiryState) recall(m *Candidate, archives bool) (n memo) {
	if known := x.memos[m.Number]; known != nil {
		known.visited = true
		n = *known
	}
	if n.pos != m.Pos {
		n.activity = m.Pos
		if m.maintained {
			n.activity = 0
		}
	}
	if n.base != m.Base {
		n.snapshots = 0
		if archives && n.segments == engine.All {
			n.segments = 0
		}
	}
	n.pos = m.Pos
	n.base = m.Base
	n.visited = true
	return n
}

// remember keeps n as the memo of a machine, unless there are too many memos.
func (x *expiryState) remember(m *Candidate, n memo) {
	known := x.memos[m.Number] != nil
	hasRoom := len(x.memos) < maxMemos
	hasRoomForSightings := len(n.sightings) > 0 && len(x.memos) < maxSighted
	if known || hasRoom || hasRoomForSightings {
		x.memos[m.Number] = &n
	}
}

// earliest returns s, or an earlier sighting of the same snapshot.
func (m *memo) earliest(s sighting) sighting {
	for _, known := range m.sightings {
		if known.Seq == s.Seq && known.Taken == s.Taken {
			s.Pos = min(s.Pos, known.Pos)
		}
	}
	return s
}

func (x *expiryState) wasPurging(h engine.Head) bool {
	return slices.Contains(x.inherited, purging{h.Number, h.Pos})
}

// beginExpiry prepares the sweep of a kind.
func (p *pass) beginExpiry(k *kind) (err error) {
	if k.policy.PurgeAfter <= 0 {
		return nil
	}
	p.old = byPosition(p.ages.Older(k.policy.PurgeAfter))
	x := &k.expiry
	if x.memos == nil || p.env.Shared {
		if x.note, err = expiryNotes.Of(k.Stored).Read(p.ctx, p.catalog.Notes); err != nil {
			return err
		}
	}
	if x.memos == nil {
		x.memos = map[uint64]*memo{}
		for _, s := range x.note.Sightings {
			if x.memos[s.Number] == nil {
				x.memos[s.Number] = &memo{}
			}
			x.memos[s.Number].sightings = append(x.memos[s.Number].sightings, s)
		}
	}
	x.inherited = x.note.Purging
	x.unfinished = nil
	return nil
}

// storePendingWork stores what a later pass has to finish if the process dies during the next
// deletions.
func (p *pass) storePendingWork(k *kind, batch []*Purge) {
	if !p.env.DeletesKeys {
		return
	}
	x := &k.expiry
	x.note.Purging = slices.Concat(x.inherited, x.unfinished)
	for _, b := range batch {
		x.note.Purging = append(x.note.Purging, purging{b.machine.Number, b.machine.Pos})
	}
	p.storeExpiry(k)
}

// endExpiry stores the sightings of the oldest machines. After a sweep over all machines, it
// forgets those that no longer exist.
func (p *pass) endExpiry(k *kind, complete bool) {
	if k.policy.PurgeAfter <= 0 {
		return
	}
	x := &k.expiry
	if complete {
		maps.DeleteFunc(x.memos, func(_ uint64, n *memo) bool { return !n.visited })
		x.note.Purging = x.unfinished
	}
	x.note.Sightings = nil
	for _, number := range slices.Sorted(maps.Keys(x.memos)) {
		n := x.memos[number]
		n.visited = false
		room := maxNoted - len(x.note.Sightings)
		noted := n.sightings[:min(len(n.sightings), room)]
		x.note.Sightings = append(x.note.Sightings, noted...)
	}
	p.storeExpiry(k)
}

// storeExpiry stores the note if it has changed. On a full disk, the pass has to go on without it.
func (p *pass) storeExpiry(k *kind) {
	note := &k.expiry.note
	note.Purging = note.Purging[max(0, len(note.Purging)-maxNoted):]
	err := expiryNotes.Of(k.Stored).Update(p.ctx, p.catalog.Notes, func(stored *expiryNote) error {
		*stored = *note
		return nil
	})
	if err != nil && p.ctx.Err() == nil && p.catalog.Writable() == nil {
		p.catalog.Log.Warn("cannot store the progress of Retention.PurgeAfter: after a crash, some expired data may be kept", "kind", k.Name, "error", err)
	}
}
