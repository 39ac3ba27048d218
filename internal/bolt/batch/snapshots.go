package batch

import (
	"cmp"
	"slices"

	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// storeSnapshots stores or removes each of the pending snapshots. It sorts the slice in place, by
// machine number and seq.
func (b *Batch) storeSnapshots(all []pendingSnapshot) error {
	slices.SortStableFunc(all, func(a, b pendingSnapshot) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.seq, b.seq))
	})
	for i := range all {
		s := &all[i]
		if superseded(all, i) {
			continue
		}
		if err := b.storeSnapshot(s); err != nil {
			return err
		}
	}
	return nil
}

// superseded reports whether all[i] has no effect, because its machine was purged or a later write
// has the same seq. all is sorted by machine number and seq.
func superseded(all []pendingSnapshot, i int) bool {
	s := &all[i]
	purged := s.number != s.m.head.Number
	replaced := i+1 < len(all) && all[i+1].number == s.number && all[i+1].seq == s.seq
	return purged || replaced
}

// storeSnapshot stores or removes one snapshot, replacing any snapshot at the same seq.
func (b *Batch) storeSnapshot(s *pendingSnapshot) error {
	t := &b.writer.Tx.Snapshots
	if s.number == s.m.before.Number || s.number <= b.ahead.Number {
		removed, err := b.writer.Remove(t, s.number, s.seq, s.seq)
		if err != nil {
			return err
		}
		seqWasReached := s.seq <= s.m.before.Seq
		storedLate := !s.drop && seqWasReached
		if removed > 0 || storedLate {
			s.m.head.Edits++
		}
		if removed > 0 || s.drop || seqWasReached {
			if _, err := b.writer.Remove(&b.writer.Tx.Bases, s.number, s.seq, s.seq); err != nil {
				return err
			}
		}
	}
	if s.drop {
		return nil
	}
	h := format.Header{Type: format.TypeSnapshot, Kind: s.kind, Number: s.number, Seq: s.seq, Schema: s.schema}
	payload := b.writer.Encode(&h, s.bytes)
	if record.Pinned(s.bytes) {
		if err := b.writer.PutEncoded(&b.writer.Tx.Bases, h, payload); err != nil {
			return err
		}
	}
	return b.writer.PutEncoded(t, h, payload)
}
