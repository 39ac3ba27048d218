package core

import (
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Meta.Joint says whether a record's transaction wrote to more than one machine. That is not yet
// known when the record is encoded. A transaction therefore assumes the same value as for the
// previous transaction, and corrects its records if the guess was wrong.

// guessJoint predicts whether a new transaction will write to more than one machine. Its records
// are first encoded with this value for Meta.Joint.
func (db *DB) guessJoint() bool { return !db.lastTxAlone.Load() }

// correctJoint runs once it is known whether a transaction writes to more than one machine. It
// corrects Meta.Joint in the transaction's records if guessJoint was wrong.
func (db *DB) correctJoint(drafts []*Draft) error {
	writers := 0
	for _, d := range drafts {
		if d.Seq > d.Machine.Seq {
			writers++
		}
	}
	joint := writers > 1
	if writers > 0 && db.guessJoint() != joint {
		db.lastTxAlone.Store(!joint)
	}
	for _, d := range drafts {
		storesRecords := d.Seq != d.Machine.Seq && savepoint.KeepsEvents(d.Machine.Kind.Strategy)
		if !storesRecords || d.joint == joint {
			continue
		}
		if err := d.setJoint(joint); err != nil {
			return d.errorf("write to", err)
		}
	}
	return nil
}

// setJoint encodes the draft's records again with the given Meta.Joint, and updates the digests in
// the head and the snapshots to match.
func (d *Draft) setJoint(joint bool) error {
	digest := d.Machine.Head.Digest
	var grown uint64                                      // It wraps around if the records shrink.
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
		env.Joint = joint && env.Reason != record.Migrated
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
