package core

import (
	"math"
	"math/rand/v2"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// markJoint gives the records of a transaction their [record.Transaction], if it writes to more
// than one machine. That is not known until the callback has returned.
func markJoint(drafts []*Draft) error {
	var t record.Transaction
	for _, d := range drafts {
		if d.Seq > d.Machine.Seq {
			t.Machines++
		}
		t.Span += uint32(d.Seq - d.Machine.queued) // Unsaved writes get their positions now too.
		if d.back != nil {                         // The write may end with a record of the older version.
			t.Span++
		}
	}
	if t.Machines < 2 {
		return nil
	}
	t.ID = 1 + rand.Uint64N(math.MaxUint64)
	for _, d := range drafts {
		if d.Seq == d.Machine.Seq {
			continue
		}
		d.Head.Bounds.Joint = d.Now
		if !savepoint.KeepsEvents(d.Machine.Kind.Strategy) {
			continue
		}
		if err := d.setJoint(t); err != nil {
			return d.Machine.errorf("write to", err)
		}
	}
	return nil
}

// NoteReturn notes that the draft returns to the machine's state of the given time. So no state that
// is as recent as Head.Bounds.Joint differs from the latest one in its transactions.
func (d *Draft) NoteReturn(to int64) {
	if joint := d.Head.Bounds.Joint; joint != 0 && joint > to {
		d.Head.Bounds.Joint = d.Now
	}
}

// setJoint encodes the draft's records again as a part of t, and updates the digests in the head
// and the snapshots to match.
func (d *Draft) setJoint(t record.Transaction) error {
	digest := d.Machine.Head.Digest
	var grown uint64
	migration := len(d.made.records) - len(d.made.events) // It is stored in a step of its own.
	snaps := d.snaps.made
	var env record.Envelope
	for i, b := range d.made.records {
		if i < migration {
			digest = digest.Next(b)
			continue
		}
		if err := env.Parse(b, &env); err != nil {
			return err
		}
		env.Joint = env.Reason != record.Migrated
		env.Transaction = t
		if d.Machine.Kind.Erasable {
			env.Salt = NewSalt()
		}
		marked := d.appendScratch(env.Append)
		d.made.records[i] = marked
		d.made.events[i-migration].Bytes = marked
		digest = digest.Next(marked)
		grown += uint64(len(marked) - len(b))
		seq := d.Machine.Seq + uint64(i) + 1
		for len(snaps) > 0 && snaps[0].Seq <= seq {
			snap := &snaps[0]
			snaps = snaps[1:]
			if snap.Seq < seq {
				continue
			}
			var s record.Snapshot
			if err := s.Parse(snap.Bytes, d.Machine.Key); err != nil {
				return err
			}
			s.Digest = digest
			s.Bytes += grown
			snap.Bytes = s.Append(nil, d.Machine.Key)
		}
	}
	d.Head.Digest = digest
	d.Head.Bytes += grown
	d.made.size += int64(grown)
	return nil
}
