package history

import (
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file takes a correction across the records of rollbacks. Where the replay has to continue
// from a stored state, it lists that record in Correction.Uncorrected.

var errRolledBack = errors.New("its state comes from a rollback, and cannot be recomputed across a migration")

// noteRollback is called before the replay applies e. converts reports whether e converts the
// state to another version or shape.
func (c *Correction) noteRollback(e *machinelog.Entry, converts bool) {
	env, r := e.Record, &c.Replay
	// A recovery, unlike other writes, does not begin with a record of the loss.
	storesLoss := (converts && !env.HandsBack()) || (env.Reason == record.Restored && c.lacksFields(env))
	if storesLoss && env.Version <= c.version && c.sameMigrations(env.Version, c.version) {
		c.lacking, c.lostAt = env.State.Shape, e.Seq
	}
	olderContinues := r.Converted != nil && env.Version < r.NewerVersion && env.Reason != record.Restored
	if olderContinues && c.Stale {
		c.leave(r.Seq, errRolledBack)
	}
}

// lacksFields reports whether the release that wrote e lacked fields of the record before it.
func (c *Correction) lacksFields(e *record.Envelope) bool {
	before := c.Kind.Fields.OtherState(c.shape, 0)
	after := c.Kind.Fields.OtherState(e.State.Shape, 0)
	if before == nil || after == nil {
		return e.Version < c.version
	}
	return before != after && !codec.Extends(after.Text, before.Text)
}

// sameMigrations reports whether no migration lies between two versions.
func (c *Correction) sameMigrations(a, b uint64) bool {
	if !c.Kind.Upcasts(a) {
		return true
	}
	fromA, _ := c.Kind.MigrationPath(savepoint.UnpackVersion(a))
	fromB, _ := c.Kind.MigrationPath(savepoint.UnpackVersion(b))
	return len(fromA) == len(fromB)
}

// narrows reports whether the replay has to drop the fields that the release which wrote e lacked.
func (c *Correction) narrows(e *record.Envelope) bool {
	return e.State.Shape == c.lacking && !c.Kind.Upcasts(e.Version)
}

// cannotNarrow reports whether e has restored the state after record seq without some fields, and
// a migration may have given those other places since.
func (c *Correction) cannotNarrow(e *record.Envelope, seq uint64) bool {
	return seq < c.lostAt && e.State.Shape == c.lacking && c.Kind.Upcasts(e.Version)
}

// dropLacked clears the fields and registered types that the release which wrote e did not have.
func (c *Correction) dropLacked(e *record.Envelope) (err error) {
	c.Replay.ContinueAs(e.Version)
	if !e.HandsBack() {
		c.Replay.State, err = c.Kind.Narrowed(c.Replay.State, e.State.Shape)
	}
	return err
}

// nextRollback applies the record of a rollback that holds a newer state, and recomputes that
// state.
func (c *Correction) nextRollback(e *machinelog.Entry) error {
	n := e.Record.Newer
	c.Replay.ContinueAs(n.Version)
	c.compare(e.Seq, n.Version, n.State)
	corrected := c.Replay.State
	err := c.Replay.Next(e)
	if c.Replay.Converted != nil {
		c.Replay.State = corrected
	} else if c.Stale && c.differs(corrected, e.Seq, n.Version, n.State) {
		c.leave(e.Seq, errRolledBack)
	}
	return err
}

// lostByUnknownDown reports whether e holds the result of a Down that has lost values, and that
// only a newer release has.
func (c *Correction) lostByUnknownDown(e *record.Envelope) bool {
	return e.Newer != nil && e.Newer.Differs && e.Newer.Version > c.Kind.PackedVersion
}

// mayDiffer reports whether the replay has differed from what was played, or has applied events
// since it was last compared.
func (c *Correction) mayDiffer() bool {
	return c.Stale || (c.Replay.FirstApplied > 0 && c.compared < c.Replay.Seq)
}

// nextAsStored continues the replay from the state in e, which was made from a state that the
// replay has computed as source. doubtful reports whether source may differ from what was played.
func (c *Correction) nextAsStored(e *machinelog.Entry, source any, doubtful bool) error {
	if doubtful && c.differs(source, e.Seq, e.Record.Version, e.Record.Payload) {
		c.leave(e.Seq, errRolledBack)
	}
	return c.Replay.Next(e)
}

// keptOrCurrent returns the replay's state after record seq. If the log starts later, it returns the
// current one.
func (c *Correction) keptOrCurrent(seq uint64) any {
	if enc := c.States[seq]; enc != nil {
		if st, err := c.Kind.Decode(enc); err == nil {
			return st
		}
	}
	return c.Replay.State
}

// leave lists a record whose entire state is used as it was stored.
func (c *Correction) leave(seq uint64, why error) {
	listed := func(u UncorrectedRecord) bool { return u.Seq == seq }
	if !slices.ContainsFunc(c.Uncorrected, listed) {
		c.Uncorrected = append(slices.Clip(c.Uncorrected), UncorrectedRecord{Seq: seq, Why: why})
	}
}
