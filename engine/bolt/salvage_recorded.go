package bolt

import (
	"bytes"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The field Recorded in the note of a kind keeps away the releases that cannot read recorded states.
// If the latest version of that note may be lost, a salvage derives the field from the machines.

// findKindNotes sets s.noted.
func (s *salvage) findKindNotes() error {
	s.noted = map[string]bool{}
	s.recorded = map[string]bool{}
	return s.named.Each(func(rec []byte) error {
		name, rest := cutSorted(rec)
		var f foundValue
		f.parse(rest)
		kind, isKind := bytes.CutPrefix(name, noteKey(record.NoteKind))
		if isKind && s.isLive(&f) && !s.rootMayBeStale {
			s.noted[string(kind)] = true
		}
		return nil
	})
}

// findRecorded adds the machine's kind to salvage.recorded if it belongs there.
func (m *salvagedMachine) findRecorded() error {
	kind, _, _ := record.SplitMachineKey(m.owner)
	if m.s.noted[kind] || m.s.recorded[kind] {
		return nil
	}
	for _, v := range m.keep {
		s, err := m.snapshotAt(v.seq)
		if err != nil {
			return err
		}
		if s != nil && len(s.Delta) > 0 {
			m.s.recorded[kind] = true
		}
	}
	return m.eachEvent(0, func(e *foundEvent) error {
		if record.IsRecorded(engine.Event{Bytes: e.Bytes}) {
			m.s.recorded[kind] = true
		}
		return nil
	})
}

// markRecorded sets the field Recorded in the new file's notes of the kinds in s.recorded.
func (s *salvage) markRecorded() error {
	if err := s.out.ensureTransaction(); err != nil {
		return err
	}
	tx := s.out.tx
	for _, kind := range slices.Sorted(maps.Keys(s.recorded)) {
		name := record.NoteKind + kind
		fields := map[string]any{}
		if stored := tx.meta.get(noteKey(name)); stored != nil {
			b, err := parseNote(tx, stored, name, maxStep+valueSlack)
			if err != nil || codec.Unmarshal(b, &fields) != nil {
				continue // No release registers a kind whose note it cannot read.
			}
		}
		fields["Recorded"] = true
		b, err := codec.Marshal(fields)
		if err == nil {
			err = putNote(tx, name, b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
