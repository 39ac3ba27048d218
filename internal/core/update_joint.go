package core

import (
	"github.com/liap-tui/savepoint/internal/savepoint"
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
		if d.Seq == d.Machine.Seq {
			continue
		}
		// The draft's records may have had a wrong guess or, under SnapshotOnly, no Meta.Joint.
		d.Head.Bounds.Joint = d.Machine.Head.Bounds.JointAfter(d.Now, joint)
		if !savepoint.KeepsEvents(d.Machine.Kind.Strategy) || d.joint == joint {
			continue
		}
		if err := d.setJoint(joint); err != nil {
			return d.Machine.errorf("write to", err)
		}
	}
	return nil
}
