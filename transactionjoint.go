package savepoint

import (
	"github.com/liap-tui/savepoint/internal/record"
)

// A record is encoded before it is known whether its transaction writes to another machine. A
// transaction therefore assumes the same answer as for the previous one, and corrects its records
// if that was wrong.

// guessJoint returns the Meta.Joint that the records of a new transaction are encoded with.
func (db *DB) guessJoint() bool { return !db.lastTxAlone.Load() }

// settleJoint corrects Meta.Joint in the records of a transaction.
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

// setJoint encodes the draft's records again, and updates the digests in the head and the
// snapshots.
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
