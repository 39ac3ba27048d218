package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A correction recomputes a machine's states with the current code, by replaying the log from its
// base. Store.Rebuild uses it after a bug in Apply has been fixed. It ignores the states that the
// earlier code computed and stored: snapshots, and the full states in the records of undos,
// recoveries, migrations, rebuilds and the command set.
type correction struct {
	kind *kind
	id   string

	top        uint64 // the latest record
	head       record.Head
	base       record.Snapshot
	drop       []uint64                    // the snapshots that a Rebuild removes
	tagged     []record.Snapshot           // a Rebuild recomputes them
	older      map[uint64]*record.Snapshot // the snapshots of other versions, which a Rebuild keeps
	latestKept uint64                      // the latest snapshot that a Rebuild does not remove

	// states holds, by seq, the encoded states that are needed later, such as the state to which an
	// undo returns. An entry is nil until the replay reaches its seq.
	states map[uint64][]byte
	// handed holds, for the entries of states that are the newer state in a rollback's record, the
	// state that the older release was given instead.
	handed map[uint64]handedState

	replay   replay
	version  uint64 // of the last record that was replayed
	deleted  bool   // by that record; a rollback keeps no newer state of a deleted machine
	lacking  uint32 // the shape of the latest release that has stored a loss of fields
	replayed int
	// omitted holds the states before the rollbacks that were just replayed, if their records lack
	// the newer state, as they do after an export and an import.
	omitted []any

	// stale reports that the log still holds a state that was computed by the earlier code. It is
	// set when a stored state differs from the replay's state, and cleared when the replay reaches
	// the record of a Rebuild, which has replaced the wrong state.
	stale bool
	// uncorrected lists the repairs on which the replay's state depends, and that may have kept a
	// mistake. uncorrectedAt holds that list for the entries of states.
	uncorrected   []uncorrectedRepair
	uncorrectedAt map[uint64][]uncorrectedRepair
	repairs       []replayedRepair // oldest first
	// trusted supplies the stored states after nondeterministic events, which a replay cannot
	// reproduce. If it is nil, those events are applied again like any others.
	trusted *outcomes
}

// A handedState is an olderBranch whose state is encoded.
type handedState struct {
	enc   []byte
	newer uint64
}

// correct recomputes the past state in s if Store.Rebuild has been called on the machine since that
// state was written. s may have been rebuilt from data that still contains the mistakes that
// Rebuild corrected.
func (db *DB) correct(ctx context.Context, k *kind, id string, s *rebuiltState) error {
	if k.patched != nil || s.seq >= s.stored.Seq || s.seq < s.latest.Base {
		return nil
	}
	log := db.logOf(k, id)
	rebuilt, err := log.Last(ctx, machinelog.Records(s.seq, s.stored.Seq).DespiteHead(), func(e *machinelog.Entry) bool {
		return e.Whole() && e.Record.Reason == reasonRebuilt
	})
	if err != nil || rebuilt == 0 {
		return wrapEngineError(k, id, err)
	}
	c := correction{kind: k, id: id, trusted: &outcomes{log: log}}
	if err := c.readLog(ctx, log); err != nil {
		return err
	}
	c.states[s.seq] = nil
	if err := c.replayTo(ctx, log, rebuilt); err != nil {
		return log.explainHeld(ctx, s.version(), wrapEngineError(k, id, err))
	}
	// A compaction may have removed the records from which the Rebuild computed this state.
	if c.states[s.seq] == nil || (c.head.Base > 0 && c.stale) {
		return fmt.Errorf("%w: the state after record %d predates the Rebuild in record %d, so it may contain mistakes that Store.Rebuild corrected, and the records needed to recompute it have been removed%s", ErrCompacted, s.seq, rebuilt, log.unarchiveAdvice(ctx, c.head.Base))
	}
	st, err := k.decode(c.states[s.seq])
	if err == nil {
		s.st = st
	}
	return err
}

// correctIfPossible is like correct, but if the log cannot be replayed, it logs a warning and
// leaves s as it was stored. It is for operations such as Fork, where an uncorrected state is
// better than none: an operator may have no other state to go back to.
func (db *DB) correctIfPossible(ctx context.Context, k *kind, id string, s *rebuiltState) error {
	err := db.correct(ctx, k, id, s)
	if !unreadable(err) && !errors.Is(err, ErrCompacted) {
		return err
	}
	db.log.Warn("an earlier state of a machine cannot be recomputed from the log, so it is used as it was stored: it may still contain mistakes that a later Store.Rebuild corrected", "kind", k.name, "id", id, "seq", s.seq, "error", err)
	return nil
}

// readLog reads what the replay needs to know in advance: the base, the snapshots, and the seqs of
// the states that later records restore, as an undo does.
func (c *correction) readLog(ctx context.Context, log storedLog) error {
	c.states, c.older = map[uint64][]byte{}, map[uint64]*record.Snapshot{}
	var snaps []record.Snapshot
	head, h, err := log.read(ctx, log.all(), func(e *machinelog.Entry) error {
		if e.Snapshot != nil {
			snaps = append(snaps, *e.KeepSnapshot())
		} else if rep, ok := restoredBy(e); ok {
			c.states[rep.Seq] = nil
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.top, c.head = head.Seq, h
	found := false
	for _, s := range snaps {
		switch {
		case s.Seq == h.Base:
			c.base, found = s, true
		case s.Seq < h.Base || s.Version != c.kind.packed:
			c.older[s.Seq] = &s
		case len(s.Tags) > 0 || s.RollbackLabel() != "":
			c.tagged = append(c.tagged, s)
			c.states[s.Seq] = nil
		default:
			c.drop = append(c.drop, s.Seq)
			continue
		}
		c.latestKept = s.Seq
	}
	if !found {
		return corrupt(c.kind, c.id, "snapshot", h.Base, errors.New("the base of the log (the snapshot that the log starts with) is corrupt: the next write to the machine tries to repair that snapshot"))
	}
	return nil
}

// replayTo replays the records from the base up to the given one.
func (c *correction) replayTo(ctx context.Context, log storedLog, to uint64) error {
	c.replay = replay{kind: c.kind, id: c.id}
	c.version = c.base.Version
	c.deleted = c.base.Deleted
	if err := c.replay.start(&c.base); err != nil {
		return err
	}
	if err := c.keep(c.base.Seq); err != nil {
		return err
	}
	log.Log = log.Paged(verifyPage, nil) // Reading an outcome must not nest in a read of the engine.
	return c.replay.run(ctx, log, c.replay.upTo(to).Gaps(c.head.Gaps), func(e *machinelog.Entry) error {
		if err := c.next(ctx, e); err != nil {
			return err
		}
		if s := c.older[e.Seq]; s != nil {
			c.compare(e.Seq, s.Version, s.State)
		}
		c.version, c.deleted = e.Record.Version, e.Record.Name == deletedName
		c.replayed++
		return c.keep(e.Seq)
	})
}

// next applies a record to the replay. If the record holds a full state that was computed from
// earlier records, next recomputes that state instead of using the stored one.
func (c *correction) next(ctx context.Context, e *machinelog.Entry) error {
	env := e.Record
	_, restores := restoredSeq(env)
	converts := env.Reason == reasonMigrated && !restores
	omitted := c.omitted
	c.omitted = nil
	if converts && env.Version < c.version && env.Newer == nil {
		c.omitted = append(omitted, c.replay.st)
	}
	switch rep, restored := restoredBy(e); {
	case c.kind.patched != nil: // Later patches fit only the state as it was stored.
		return c.replay.next(e)
	case env.Reason == reasonRebuilt:
		c.stale = false
		c.replay.continueAs(env.Version)
	case converts && env.Version > c.version: // The replay upcasts the earlier records too.
		c.replay.continueAs(env.Version)
		for _, st := range omitted {
			if !c.differs(st, e.Seq, env.Version, env.Payload) { // The upgrade has continued from it.
				c.replay.st = st
			}
		}
	case converts && !c.kind.upcasts(env.Version): // It hands the machine back, or stores the loss of fields.
		if err := c.dropLacked(env); err != nil {
			return corrupt(c.kind, c.id, "event", e.Seq, err)
		}
		if !env.HandsBack() {
			c.lacking = env.State.Shape
		}
	case converts && env.Newer != nil && env.Newer.TakenBack == 0:
		return c.nextRollback(e)
	case converts && env.HandsBack() && c.replay.converted == nil && !c.deleted: // Down has lost nothing.
	case env.IsRepairedState():
		return c.nextRepair(e)
	case restored && c.states[rep.Seq] != nil:
		c.uncorrected = c.uncorrectedAt[rep.Seq]
		err := c.replay.begin(e.Seq, c.keptFor(env.Version, rep.Seq))
		if err == nil && c.kind.resume != nil && rep.Paused > 0 {
			err = c.kind.resume(c.kind.value(c.replay.st), rep.Paused)
		}
		if err == nil && env.State.Shape == c.lacking {
			err = c.dropLacked(env)
		}
		if err != nil {
			return corrupt(c.kind, c.id, "event", e.Seq, err)
		}
	case c.trusted != nil && !e.Whole():
		if err := c.trusted.apply(ctx, &c.replay, e.Seq, env); err != nil {
			return corrupt(c.kind, c.id, "event", e.Seq, err)
		}
		return c.replay.pass(e)
	default:
		if c.deleted && env.Name == replacedName && env.Reason != reasonMigrated { // A new game has taken the ID.
			c.uncorrected, c.repairs = nil, nil
		}
		return c.replay.next(e)
	}
	c.compare(e.Seq, env.Version, env.Payload)
	return c.replay.pass(e)
}

// dropLacked clears the fields and registered types that the release which wrote e did not have.
func (c *correction) dropLacked(e *record.Envelope) (err error) {
	c.replay.continueAs(e.Version)
	if !e.HandsBack() {
		c.replay.st, err = c.kind.narrowed(c.replay.st, e.State.Shape)
	}
	return err
}

// nextRollback applies the record of a rollback that holds a newer state, and recomputes that state.
func (c *correction) nextRollback(e *machinelog.Entry) error {
	n := e.Record.Newer
	c.replay.continueAs(n.Version)
	c.compare(e.Seq, n.Version, n.State)
	corrected := c.replay.st
	err := c.replay.next(e)
	if c.replay.converted != nil {
		c.replay.st = corrected
	}
	return err
}

// compare sets c.stale if a stored state differs from the replay's current state.
func (c *correction) compare(seq, version uint64, state []byte) {
	c.stale = c.stale || c.differs(cmp.Or(c.replay.converted, c.replay.st), seq, version, state)
}

// differs reports whether a stored state differs from st. It ignores a stored state that cannot be
// decoded, because no undo or recovery can return to such a state.
func (c *correction) differs(st any, seq, version uint64, state []byte) bool {
	stored := replay{kind: c.kind, id: c.id}
	if c.kind.patched != nil || stored.start(&record.Snapshot{Seq: seq, Version: version, State: state}) != nil {
		return false
	}
	a, b := encodeOrNil(c.kind, stored.st), encodeOrNil(c.kind, st)
	return a != nil && b != nil && len(c.kind.stateDifferences(a, b)) > 0
}

// keep stores the replay's current state, the state after record seq, in c.states if there is an
// entry for seq.
func (c *correction) keep(seq uint64) error {
	if _, needed := c.states[seq]; !needed {
		return nil
	}
	enc, err := c.kind.encode(c.kind.value(c.replay.st))
	c.states[seq] = enc
	if c.uncorrectedAt == nil {
		c.uncorrectedAt = map[uint64][]uncorrectedRepair{}
	}
	c.uncorrectedAt[seq] = c.uncorrected
	if err != nil || c.replay.converted == nil {
		return err
	}
	if c.handed == nil {
		c.handed = map[uint64]handedState{}
	}
	enc, err = c.kind.encode(c.kind.value(c.replay.converted))
	c.handed[seq] = handedState{enc, c.replay.newer}
	return err
}

// keptFor returns the state after record seq as a release with the given version reads it.
func (c *correction) keptFor(version, seq uint64) []byte {
	if h := c.handed[seq]; version < h.newer {
		return h.enc
	}
	return c.states[seq]
}
