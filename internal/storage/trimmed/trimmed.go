// Package trimmed decides which trimmed events an engine's feed index must still list.
//
// The entry of a trimmed event is a marker: it tells a reader of the feed that it has missed that
// event. Keeping every marker would make the index grow for ever, so a sweep keeps only these:
//
//  1. Each machine's latest marker, so that every reader that has missed an event finds out.
//  2. The marker of each machine's event 1, so that a new reader stops before the first event that
//     it has missed, and receives them all if they are restored.
//  3. All markers of a machine whose latest marker a named reader has yet to pass, for the same
//     reason. They are kept for 30 days after their events, because the reader may never return.
package trimmed

import (
	"encoding/binary"
	"time"
)

// unreadFor is how long markers are kept for a named reader, in microseconds.
const unreadFor = int64(30 * 24 * time.Hour / time.Microsecond)

// An Entry is the index entry of an event.
type Entry struct {
	Number   uint64 // of the machine
	Seq, Pos uint64
	Time     int64 // in microseconds
}

// A Sweep judges the entries of an index in descending order of position. The zero value is ready
// to use. It may start at any position, and events may be trimmed or restored between its calls. It
// then keeps more markers than it needs to, but never fewer.
type Sweep struct {
	latest map[uint64]Entry // the latest marker of each machine whose event 1 is still to come
	now    int64            // the highest time seen
}

// Keeps reports whether the index must keep e, whose machine has not been purged. firstStored is the
// seq of that machine's first stored event, or engine.All if it has none. slowest is the lowest
// position that a named reader has saved, or engine.All if there is no such reader.
func (s *Sweep) Keeps(e Entry, firstStored, slowest uint64) bool {
	s.now = max(s.now, e.Time)
	if e.Seq == 1 { // The machine has no earlier entries, so the sweep can forget it.
		delete(s.latest, e.Number)
		return true
	}
	if e.Seq >= firstStored {
		return true
	}
	latest := s.latest[e.Number]
	restored := latest.Seq >= firstStored
	if restored || e.Seq >= latest.Seq {
		if s.latest == nil {
			s.latest = map[uint64]Entry{}
		}
		s.latest[e.Number] = e
		return true
	}
	awaited := latest.Pos > slowest && e.Time >= s.now-unreadFor
	return awaited
}

// SavedPosition returns the position in the note of a named reader, whose name starts with
// record.NoteFeed. It returns 0, which keeps every marker, if it does not know the note's layout.
func SavedPosition(note []byte) uint64 {
	const withEras = 2 // see feedNoteShape in package feed
	switch {
	case len(note) == 8 && note[0] == 0: // file format 1
		return binary.BigEndian.Uint64(note)
	case len(note) > 0 && note[0] == withEras:
		pos, _ := binary.Uvarint(note[1:])
		return pos
	}
	return 0
}
