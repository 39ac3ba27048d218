package core

import (
	"bytes"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// LoadedState is a machine's state at one point, computed from stored data.
type LoadedState struct {
	Stored engine.Head // as the engine returned it; Number 0 = there is no such machine
	Latest record.Head // parsed from Stored

	Seq  uint64
	Pos  uint64
	Head record.Head // at Seq
	Keys []KnownKey

	migrated bool          // a migration or a rollback wrote record Seq, or its snapshot
	newer    *record.Newer // of record Seq

	FirstApplied uint64 // as in Replay
	Agreement    Agreement
	// TailEnd is the last event of the record.StateTail that the replay started from, or 0.
	// FirstApplied does not count the events of that tail.
	TailEnd  uint64
	recorded []byte      // as in Replay
	unwalked bool        // as in Replay
	branch   OlderBranch // as in Replay

	givenUp bool // State was computed from moves that the kind gives up, and a digest has confirmed it
	standIn bool // the machine is deleted, and State is the result of New because its state is unreadable

	State  any    // *State[S]; nil until there is a state to start at
	enc    []byte // the encoded state at encSeq
	encSeq uint64
	tail   Tail // the records after encSeq

	Source   string // where the replay started: "snapshot", "new", "replaced", or the name of a source
	From     uint64 // the seq of that snapshot or record
	shape    uint32 // of the state in that snapshot; 0 if unknown
	Replayed int    // records

	damaged []uint64 // the snapshots that the next write to the machine repairs
}

// LogVersion returns the version of the log that the state was computed from. It is zero if the head
// could not be read.
func (r *LoadedState) LogVersion() LogVersion {
	if r.Stored.Err != nil || !record.IsHeadToken(r.Stored.Token, r.Latest.Digest) {
		return LogVersion{}
	}
	return LogVersionOf(&r.Stored, &r.Latest)
}

// ExternalSource returns the name of the external source that the state was computed from, or "" if
// the file sufficed.
func (r *LoadedState) ExternalSource() string {
	switch r.Source {
	case record.SourceSnapshot, record.SourceNew, record.SourceReplaced:
		return ""
	}
	return r.Source
}

// Continue returns a replay that applies further records of the machine to r's state.
func (r *LoadedState) Continue(k *Kind, id string) Replay {
	return Replay{
		kind:        k,
		id:          id,
		State:       r.State,
		recorded:    r.recorded,
		unwalked:    r.unwalked,
		OlderBranch: r.branch,
	}
}

// Storable reports whether a replay may start from an encoding of r's state. It may not if the
// state only stands in for an unreadable one, or violates the application's Kind.Normalized.
func (r *LoadedState) Storable(k *Kind, id string) bool {
	if r.standIn {
		return false
	}
	return !r.unwalked || k.checkDeclaration(id, nil, k.Value(r.State))
}

// Snapshot returns a snapshot of the computed state, which is encoded as enc.
func (r *LoadedState) Snapshot(m *Machine, enc []byte) *record.Snapshot {
	s := NewSnapshot(m, r.Seq, m.Kind.PackedVersion, &r.Head, enc)
	s.Newer = r.newer
	s.SetRecorded(r.recorded)
	for i := range r.Keys {
		s.Keys = append(s.Keys, r.Keys[i].Key)
	}
	return s
}

// Recorded is like [Replay.Recorded].
func (r *LoadedState) Recorded() []byte { return r.recorded }

// setRecorded sets r.recorded, in the memory of the encoded state if possible.
func (r *LoadedState) setRecorded(state []byte) {
	if state != nil && bytes.Equal(state, r.enc) {
		state = r.enc
	}
	r.recorded = state
}

// Furthest returns whichever of a and b has the greater seq. It ignores a nil argument, and b if it
// has no state.
func Furthest(a, b *LoadedState) *LoadedState {
	if b == nil || b.State == nil {
		return a
	}
	if a != nil && a.Seq >= b.Seq {
		return a
	}
	return b
}

// usedApply reports whether the state depends on unrecorded events.
func (r *LoadedState) usedApply() bool { return r.FirstApplied > 0 || r.TailEnd > 0 }

// startAt sets the head and the keys to those of a snapshot.
func (r *LoadedState) startAt(s *record.Snapshot) {
	r.Head = HeadAtSnapshot(s)
	for _, key := range s.Keys {
		r.Keys = appendKey(r.Keys, KnownKey{Key: key})
	}
}

// follow advances the head, except for its digest, and the keys past record seq, which has size
// bytes.
func (r *LoadedState) follow(seq uint64, e *record.Envelope, size int) {
	h := &r.Head
	life := h.Life
	h.Follow(e, size)
	if e.KeySum != DeletionSum { // see newKey
		life = h.Life
	}
	if e.Key != "" {
		r.Keys = appendKey(r.Keys, keyOfRecord(seq, life, e))
		r.Keys[len(r.Keys)-1].Time = h.Active()
	} else if EndsWrite(e) {
		extendKey(r.Keys, seq)
	}
}

// HeadAtSnapshot returns the head that a machine had at a snapshot.
func HeadAtSnapshot(s *record.Snapshot) record.Head {
	h := record.Head{
		Deleted:      s.Deleted,
		Version:      s.Version,
		Phase:        s.Phase,
		Created:      s.Created,
		Updated:      s.Updated,
		Bytes:        s.Bytes,
		Digest:       s.Digest,
		Revision:     s.Revision,
		RevisionName: s.RevisionName,
		Mark:         s.Mark,
		Snapshot:     s.Seq,
		SnapshotTime: s.Time,
		Life:         s.Life,
		Timing:       s.Timing,
	}
	if len(s.Delta) > 0 {
		h.Recorded = true
		h.RecordedShape = s.Shape
	}
	return h
}
