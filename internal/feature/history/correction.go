package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Correction recomputes a machine's states with the current code, by replaying the log from its
// base. Store.Rebuild uses it after a bug in Apply has been fixed. It ignores the states that the
// earlier code computed and stored: snapshots, and the full states in the records of undos,
// recoveries, migrations, rebuilds and the command set.
//
// Set Kind and ID, and then call [Correction.ReadLog] and [Correction.ReplayTo].
type Correction struct {
	Kind *core.Kind
	ID   string

	Top        uint64 // the latest record
	Head       record.Head
	base       record.Snapshot
	Drop       []uint64                    // the snapshots that a Rebuild removes
	Outdated   []uint64                    // the snapshots of earlier minor versions, which it removes if it corrects anything
	Tagged     []record.Snapshot           // a Rebuild recomputes them
	older      map[uint64]*record.Snapshot // the snapshots of other versions and of recorded states, with which the replay is compared
	LatestKept uint64                      // the latest snapshot that a Rebuild does not remove

	// States holds, by seq, the encoded states that are needed later, such as the state to which an
	// undo returns. An entry is nil until the replay reaches its seq.
	States map[uint64][]byte
	// handed holds, for the entries of States that are the newer state in a rollback's record, the
	// state that the older release was given instead.
	handed map[uint64]handedState

	Replay   core.Replay
	version  uint64 // of the last record that was replayed
	deleted  bool   // by that record; a rollback keeps no newer state of a deleted machine
	lacking  uint32 // the shape of the latest release that has stored a loss of fields
	lostAt   uint64 // the record of that loss
	shape    uint32 // of the state in the last record that was replayed, or 0
	compared uint64 // the latest record whose state was compared with a stored one
	Replayed int    // the number of records
	// omitted holds the states before the rollbacks that were just replayed, if their records lack
	// the newer state, as they do after an export and an import.
	omitted []any

	// Stale reports that the log still holds a state that was computed by the earlier code. It is
	// set when a stored state differs from the replay's state, and cleared when the replay reaches
	// the record of a Rebuild, which has replaced the wrong state.
	Stale bool
	// Uncorrected lists the repairs and rollbacks on which the replay's state depends, and that may
	// have kept a mistake. uncorrectedAt holds that list for the entries of States.
	Uncorrected   []UncorrectedRecord
	uncorrectedAt map[uint64][]UncorrectedRecord
	repairs       []replayedRepair // oldest first
	// trusted supplies the stored states after nondeterministic events, which a replay cannot
	// reproduce. If it is nil, those events are applied again like any others.
	trusted *core.Outcomes

	firstRecorded uint64 // the first seq with a recorded state, or 0
	recorded      []byte // the state that was recorded at the replay's seq, or nil
	// unrepeated is the latest record of a Rebuild so far, if it follows a recorded state and the
	// replay has not reproduced it. Otherwise it is 0.
	unrepeated uint64
	// undone is the latest record of a Rebuild so far, if the replay has not reproduced it and may
	// have started from a mistake that it corrected. undoneBy is the record with that state.
	undone, undoneBy uint64
}

// An UncorrectedRecord holds a state that may keep mistakes of the earlier code.
type UncorrectedRecord struct {
	Seq  uint64
	path string // of the doubtful value; "" if the entire state had to be used as it was stored
	Why  error
	// invalid reports that a repair was repeated, but the result was rejected. An earlier release
	// may have accepted it.
	invalid bool
}

// A handedState is a core.OlderBranch whose state is encoded.
type handedState struct {
	enc   []byte
	newer uint64
}

// correct recomputes the past state in s if Store.Rebuild has been called on the machine since that
// state was written. s may have been rebuilt from data that still contains the mistakes that
// Rebuild corrected.
func correct(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) error {
	if k.Patched != nil || s.Seq >= s.Stored.Seq || s.Seq < s.Latest.Base {
		return nil
	}
	log := db.LogOf(k, id)
	rebuilt, err := log.Last(ctx, machinelog.Records(s.Seq, s.Stored.Seq).DespiteHead(), func(e *machinelog.Entry) bool {
		return e.Whole() && e.Record.Reason == record.Rebuilt
	})
	if err != nil || rebuilt == 0 {
		return core.WrapEngineError(k, id, err)
	}
	c := Correction{Kind: k, ID: id, trusted: log.Outcomes()}
	if err := c.ReadLog(ctx, log); err != nil {
		return err
	}
	c.States[s.Seq] = nil
	err = c.ReplayTo(ctx, log, rebuilt)
	rejected := core.IsProgramError(err) && c.recordedBefore(rebuilt)
	if rejected || (err == nil && c.unrepeated > 0 && !c.base.FollowsRemoved()) {
		return fmt.Errorf("%w: the state after record %d predates the Rebuild in record %d, which this release does not reproduce: choose a later point",
			errs.ErrOtherRules, s.Seq, rebuilt)
	}
	if err != nil {
		return log.ExplainHeld(ctx, s.LogVersion(), core.WrapEngineError(k, id, err))
	}
	// A compaction may have removed the records from which the Rebuild computed this state.
	if c.States[s.Seq] == nil || (c.Head.Base > 0 && c.Stale) {
		return fmt.Errorf("%w: the state after record %d predates the Rebuild in record %d, so it may contain mistakes that Store.Rebuild corrected, and the records needed to recompute it have been removed%s",
			savepoint.ErrCompacted, s.Seq, rebuilt, archiving.UnarchiveAdvice(ctx, log, c.Head.Base))
	}
	st, err := k.Decode(c.States[s.Seq])
	if err == nil {
		s.State = st
	}
	return err
}

// CorrectIfPossible is like correct, but if the log cannot be replayed, it logs a warning and
// leaves s as it was stored. It is for operations such as Fork, where an uncorrected state is
// better than none: an operator may have no other state to go back to.
func CorrectIfPossible(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) error {
	err := correct(ctx, db, k, id, s)
	impossible := core.IsUnreadable(err) || errors.Is(err, savepoint.ErrCompacted) || errors.Is(err, errs.ErrOtherRules)
	if !impossible {
		return err
	}
	db.Log.Warn("an earlier state of a machine cannot be recomputed from the log, so it is used as it was stored: it may still contain mistakes that a later Store.Rebuild corrected",
		"kind", k.Name, "id", id, "seq", s.Seq, "error", err)
	return nil
}

// ReadLog reads what the replay needs to know in advance: the base, the snapshots, and the seqs of
// the states that later records restore, as an undo does.
func (c *Correction) ReadLog(ctx context.Context, log core.StoredLog) error {
	c.States, c.older = map[uint64][]byte{}, map[uint64]*record.Snapshot{}
	var snaps []record.Snapshot
	inFull := map[uint64]bool{} // the seqs whose state is that of a full-state record
	head, h, err := log.Read(ctx, log.All(), func(e *machinelog.Entry) error {
		c.noteRecorded(e)
		if e.Whole() || (e.Record != nil && e.Record.KeepsState() && inFull[e.Seq-1]) {
			inFull[e.Seq] = true
		}
		if e.Snapshot != nil {
			snaps = append(snaps, *e.KeepSnapshot())
		} else if rep, ok := RestoredBy(e); ok {
			c.States[rep.Seq] = nil
		} else if e.Whole() {
			if seq, ok := core.RestoredSeq(e.Record); ok {
				c.States[seq] = nil
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.Top, c.Head = head.Seq, h
	found := false
	for _, s := range snaps {
		// Such a snapshot holds what was played, as its record does.
		recorded := len(s.Delta) > 0 || (inFull[s.Seq] && c.recordedBefore(s.Seq))
		tagged := len(s.Tags) > 0 || s.RollbackLabel() != ""
		switch {
		case s.Seq == h.Base:
			c.base, found = s, true
		case s.Seq < h.Base || recorded:
			c.older[s.Seq] = &s
		case s.Version != c.Kind.PackedVersion:
			c.older[s.Seq] = &s
			earlierMinor := s.Version < c.Kind.PackedVersion && !c.Kind.Upcasts(s.Version)
			if earlierMinor && !tagged && !c.recordedBefore(s.Seq) {
				c.Outdated = append(c.Outdated, s.Seq)
			}
		case tagged:
			c.Tagged = append(c.Tagged, s)
			c.States[s.Seq] = nil
		default:
			c.Drop = append(c.Drop, s.Seq)
			continue
		}
		c.LatestKept = s.Seq
	}
	if !found {
		return core.Corrupt(c.Kind, c.ID, "snapshot", h.Base, errors.New("the base of the log (the snapshot that the log starts with) is corrupt: the next write to the machine tries to repair that snapshot"))
	}
	return nil
}

// ReplayTo replays the records from the base up to the given one.
func (c *Correction) ReplayTo(ctx context.Context, log core.StoredLog, to uint64) error {
	c.Replay = c.Kind.NewReplay(c.ID)
	c.Replay.Reapply = true
	c.version = c.base.Version
	c.deleted = c.base.Deleted
	if err := c.Replay.Start(&c.base); err != nil {
		return err
	}
	c.recorded = c.Replay.Recorded()
	if err := c.keep(c.base.Seq); err != nil {
		return err
	}
	return c.continueTo(ctx, log, to)
}

// continueTo continues the replay up to the given record.
func (c *Correction) continueTo(ctx context.Context, log core.StoredLog, to uint64) error {
	log.Log = log.Paged(core.VerifyPage, nil) // Reading an outcome must not nest in a read of the engine.
	return c.Replay.Run(ctx, log, c.Replay.UpTo(to).Gaps(c.Head.Gaps), func(e *machinelog.Entry) error {
		if err := c.next(ctx, e); err != nil {
			return err
		}
		c.compareRecorded(e)
		c.compareRebuilt(e)
		if s := c.older[e.Seq]; s != nil {
			c.compare(e.Seq, s.Version, s.State)
		}
		c.version, c.deleted = e.Record.Version, e.Record.Name == record.Deleted
		c.shape = cmp.Or(e.Record.RecordedShape, e.Record.State.Shape)
		c.Replayed++
		return c.keep(e.Seq)
	})
}

// next applies a record to the replay. If the record holds a full state that was computed from
// earlier records, next recomputes that state instead of using the stored one.
func (c *Correction) next(ctx context.Context, e *machinelog.Entry) error {
	env := e.Record
	source, restores := core.RestoredSeq(env)
	converts := env.Reason == record.Migrated && !restores
	omitted := c.omitted
	c.omitted = nil
	if converts && env.Version < c.version && env.Newer == nil {
		c.omitted = append(omitted, c.Replay.State)
	}
	c.noteRollback(e, converts)
	switch rep, restored := RestoredBy(e); {
	case c.Kind.Patched != nil: // Later patches fit only the state as it was stored.
		return c.Replay.Next(e)
	case env.Reason == record.Rebuilt:
		c.Stale = false
		c.Replay.ContinueAs(env.Version)
	case converts && env.Version > c.version: // The replay upcasts the earlier records too.
		c.Replay.ContinueAs(env.Version)
		for _, st := range omitted {
			if !c.differs(st, e.Seq, env.Version, env.Payload) { // The upgrade has continued from it.
				c.Replay.State = st
			}
		}
	case converts && !c.deleted && c.lostByUnknownDown(env):
		return c.nextAsStored(e, c.Replay.State, c.mayDiffer())
	case converts && !c.Kind.Upcasts(env.Version): // It hands the machine back, or stores the loss of fields.
		if err := c.dropLacked(env); err != nil {
			return core.Corrupt(c.Kind, c.ID, "event", e.Seq, err)
		}
	case converts && env.Newer != nil && env.Newer.TakenBack == 0:
		return c.nextRollback(e)
	case converts && env.HandsBack() && c.Replay.Converted == nil && !c.deleted: // Down has lost nothing.
	case converts && !c.deleted:
		return c.nextAsStored(e, c.Replay.State, c.mayDiffer())
	case restores:
		return c.nextAsStored(e, c.keptOrCurrent(source), c.Stale)
	case env.IsRepairedState():
		return c.nextRepair(e)
	case restored && c.cannotNarrow(env, rep.Seq):
		return c.nextAsStored(e, c.keptOrCurrent(rep.Seq), c.Stale)
	case restored && c.States[rep.Seq] != nil:
		c.Uncorrected = c.uncorrectedAt[rep.Seq]
		if env.Version < c.handed[rep.Seq].newer && c.Stale {
			c.leave(rep.Seq, errRolledBack)
		}
		err := c.Replay.Begin(e.Seq, c.keptFor(env.Version, rep.Seq))
		if err == nil && c.Kind.Resume != nil && rep.Paused > 0 {
			err = c.Kind.Resume(c.Kind.Value(c.Replay.State), rep.Paused)
		}
		if err == nil && c.narrows(env) {
			err = c.dropLacked(env)
		}
		if err != nil {
			return core.Corrupt(c.Kind, c.ID, "event", e.Seq, err)
		}
	case c.trusted != nil && !e.Whole():
		if err := c.trusted.Apply(ctx, &c.Replay, e.Seq, env); err != nil {
			return core.Corrupt(c.Kind, c.ID, "event", e.Seq, err)
		}
		return c.Replay.Pass(e)
	default:
		if c.deleted && env.Name == record.Replaced && env.Reason != record.Migrated {
			// A new game has taken the ID.
			c.Uncorrected, c.repairs = nil, nil
			c.undone = 0
		}
		return c.Replay.Next(e)
	}
	c.compare(e.Seq, env.Version, env.Payload)
	return c.Replay.Pass(e)
}

// compare sets c.Stale if a stored state differs from the replay's current state.
func (c *Correction) compare(seq, version uint64, state []byte) {
	c.compared = seq
	c.Stale = c.Stale || c.differs(cmp.Or(c.Replay.Converted, c.Replay.State), seq, version, state)
}

// differs reports whether a stored state differs from st. It ignores a stored state that cannot be
// decoded, because no undo or recovery can return to such a state.
func (c *Correction) differs(st any, seq, version uint64, state []byte) bool {
	stored := c.Kind.NewReplay(c.ID)
	if c.Kind.Patched != nil || stored.Start(&record.Snapshot{Seq: seq, Version: version, State: state}) != nil {
		return false
	}
	a, b := c.Kind.EncodeOrNil(stored.State), c.Kind.EncodeOrNil(st)
	return a != nil && b != nil && len(compare.Encoded(c.Kind, a, b)) > 0
}

// keep stores the replay's current state, the state after record seq, in c.States if there is an
// entry for seq.
func (c *Correction) keep(seq uint64) error {
	if _, needed := c.States[seq]; !needed {
		return nil
	}
	enc, err := c.Kind.Encode(c.Kind.Value(c.Replay.State))
	c.States[seq] = enc
	if c.uncorrectedAt == nil {
		c.uncorrectedAt = map[uint64][]UncorrectedRecord{}
	}
	c.uncorrectedAt[seq] = c.Uncorrected
	if err != nil || c.Replay.Converted == nil {
		return err
	}
	if c.handed == nil {
		c.handed = map[uint64]handedState{}
	}
	enc, err = c.Kind.Encode(c.Kind.Value(c.Replay.Converted))
	c.handed[seq] = handedState{enc, c.Replay.NewerVersion}
	return err
}

// keptFor returns the state after record seq as a release with the given version reads it.
func (c *Correction) keptFor(version, seq uint64) []byte {
	if h := c.handed[seq]; version < h.newer {
		return h.enc
	}
	return c.States[seq]
}
