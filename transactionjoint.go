package savepoint

import (
	"github.com/liap-tui/savepoint/internal/record"
)

// Meta.Joint says whether a record's transaction wrote to more than one machine. That is not yet
// known when the record is encoded. A transaction therefore assumes the same answer as for the
// previous transaction, and corrects its records if the guess was wrong.

// guessJoint predicts whether a new transaction will write to more than one machine. Its records
// are first encoded with this value for Meta.Joint.
func (db *DB) guessJoint() bool { return !db.lastTxAlone.Load() }

// settleJoint runs once it is known whether a transaction writes to more than one machine. It
// corrects Meta.Joint in the transaction's records if guessJoint was wrong.
func (db *DB) settleJoint(drafts []*draft) error {
	writers := 0
	for _, d := range drafts {
		if d.seq > d.m.seq {
			writers++
		}
	}
	joint := writers > 1
	if writers > 0 && db.guessJoint() != joint {
		db.lastTxAlone.Store(!joint)
	}
	for _, d := range drafts {
		if d.seq == d.m.seq || d.joint == joint || !d.m.kind.strategy.keepsEvents() {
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
func (d *draft) setJoint(joint bool) error {
	digest, grown := d.m.h.Digest, uint64(0)              // grown wraps around if the records shrink.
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
		if env.Joint = joint; d.m.kind.erasable {
			env.Salt = newSalt()
		}
		marked := d.appendScratch(env.Append)
		d.made.records[i], d.made.events[i-migration].Bytes = marked, marked
		digest, grown = digest.Next(marked), grown+uint64(len(marked)-len(b))
		for seq := d.m.seq + uint64(i) + 1; len(snaps) > 0 && snaps[0].Seq <= seq; snaps = snaps[1:] {
			if snaps[0].Seq < seq {
				continue
			}
			var s record.Snapshot
			if err := s.Parse(snaps[0].Bytes, d.m.key); err != nil {
				return err
			}
			s.Digest, s.Bytes = digest, s.Bytes+grown
			snaps[0].Bytes = s.Append(nil, d.m.key)
		}
	}
	d.h.Digest, d.h.Bytes, d.made.size = digest, d.h.Bytes+grown, d.made.size+int64(grown)
	return nil
}
