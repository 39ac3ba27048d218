package core

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Rollback leaves the machines of a kind in the form of an older version, after each write or at
// Close. Package migration implements it. A write calls its methods with the machine's lock held.
type Rollback interface {
	// Defers reports whether a write is stored as usual, and only calls Written.
	Defers() bool
	// HidesChange reports whether the previous release is known to have other rules, although it has
	// the same version and types, and so can start after a kill. It is only for deferred writes.
	HidesChange() bool
	// Written notes that a machine gets a record, so that Close has to hand it back.
	Written(id string)
	// Target returns the older version, in its stored form.
	Target() uint64
	// Admit rejects a draft, or reports whether it needs GoBack. wentBack is set if the draft has
	// called BeginOlder.
	Admit(d *Draft, wentBack bool) (goesBack bool, err error)
	// GoBack converts a draft's result to the older version, or rejects the write.
	GoBack(ctx context.Context, d *Draft) error
}

// Rollback returns the kind's rollback, or nil.
func (k *Kind) Rollback() Rollback {
	if r := k.rollback.Load(); r != nil {
		return *r
	}
	return nil
}

// SwapRollback replaces the kind's rollback, and returns the previous one. Either may be nil.
func (k *Kind) SwapRollback(r Rollback) Rollback {
	if before := k.rollback.Swap(&r); before != nil {
		return *before
	}
	return nil
}

// EndsWrite reports whether GoBack has added e, so that it belongs to the same write as the record
// before it.
func EndsWrite(e *record.Envelope) bool {
	return e.Reason == record.Migrated && strings.HasSuffix(e.Cause, record.CauseAfterWrite)
}

// Reinstates reports whether a canceled rollback wrote the record.
func Reinstates(e *record.Envelope) bool {
	return e.Reason == record.Migrated && strings.Contains(e.Cause, record.CauseCanceled)
}

// RestoredSeq examines whether env is the record of a rollback with the option Restore, or of a
// canceled rollback. If so, it returns the seq of the record whose state was restored.
func RestoredSeq(env *record.Envelope) (seq uint64, ok bool) {
	if env.Name != record.Replaced || env.Reason != record.Migrated {
		return 0, false
	}
	_, text, _ := strings.Cut(env.Cause, record.CauseRestored)
	seq, err := strconv.ParseUint(text, 10, 64)
	return seq, err == nil
}

// A migration also stores the machine's state from before the migration, so that the older release
// can continue from that state after a rollback. The current release cannot compute that state,
// because it no longer has the older Apply. It therefore stores an earlier state and the records
// after it, which the older release can replay; see [record.StateTail].

// StoredState returns the state right after record to in stored form: a stored state and the
// records that follow it. It calls no application functions.
func (db *DB) StoredState(ctx context.Context, k *Kind, id string, to uint64) (*record.StateTail, error) {
	snapTo := to
	for {
		t, from, err := db.StoredStateFrom(ctx, k, id, snapTo, to)
		if err == nil || from == 0 || !MayFallBack(err) {
			return t, err
		}
		snapTo = from - 1 // The snapshot or a record after it is corrupt.
	}
}

// StoredStateFrom is like StoredState, but starts from the latest snapshot at or before snapTo, or
// from a full state after it. from is the seq of that snapshot.
func (db *DB) StoredStateFrom(
	ctx context.Context, k *Kind, id string, snapTo, to uint64,
) (t *record.StateTail, from uint64, err error) {
	log := db.LogOf(k, id)
	var damage error // the first corruption found
	var recorded []byte
	want := machinelog.NewestSnapshot(snapTo).AndRecords(to).Complete()
	_, err = log.Walk(ctx, want, func(e *machinelog.Entry) error {
		if e.IsSnapshot {
			from = e.Seq
		}
		if t != nil && e.Last <= t.Seq {
			return nil
		}
		var lost error
		recorded, lost = log.RecordedAt(e, recorded)
		switch {
		case lost != nil:
			t = nil
			if damage == nil {
				damage = lost
			}
		case e.IsSnapshot:
			t = &record.StateTail{
				Seq:     e.Seq,
				Version: e.Snapshot.Version,
				State:   bytes.Clone(e.Snapshot.State),
			}
		case e.Whole():
			t = &record.StateTail{
				Seq:     e.Seq,
				Version: e.Record.Version,
				State:   bytes.Clone(e.Record.Payload),
			}
		case e.Record.Recorded():
			t = &record.StateTail{Seq: e.Seq, Version: e.Record.Version, State: recorded}
		case t != nil && recorded != nil: // A mark or a deletion needs no replay.
			t.Seq = e.Seq
		case t != nil:
			t.Records = append(t.Records, bytes.Clone(e.Bytes))
		}
		return nil
	})
	if err != nil {
		return nil, from, WrapEngineError(k, id, err)
	}
	if t == nil {
		if damage == nil {
			damage = Corrupt(k, id, "event", to, machinelog.ErrMissing)
		}
		return nil, from, damage
	}
	if k.Patched != nil {
		if err := FoldPatches(t); err != nil {
			return nil, from, Corrupt(k, id, "event", t.Seq, err)
		}
	}
	return t, from, nil
}

// EncodedStateTail encodes t as the payload of a record or a snapshot. If t has no records, the
// payload is just the state.
func EncodedStateTail(t *record.StateTail) []byte {
	if len(t.Records) == 0 {
		return t.State
	}
	return t.Append(nil)
}

// LeftByRollback reports whether the operator has accepted that this release lacks a stored kind.
func (db *DB) LeftByRollback(ctx context.Context, kind string) bool {
	n, _, err := kindnote.Read(ctx, db.Engine, kind)
	return err == nil && n.Consent() != nil && n.Consent().Kind
}

// NewerEvent returns an error that matches ErrNewer if only a release that was rolled back has the
// event, and otherwise nil.
func (k *Kind) NewerEvent(name string) error {
	if !k.Fields.Waiver.LacksEvent(name) {
		return nil
	}
	return fmt.Errorf("%w: only a release that was rolled back has the event %q", savepoint.ErrNewer, name)
}

// withdrawn reports whether a release that was rolled back may have stored the head h.
func (k *Kind) withdrawn(h *record.Head) bool {
	return k.RollbackTime != 0 && h.Version >= k.PackedVersion && h.Updated <= k.RollbackTime
}

// errTailWithdrawn is why a machine with the head h at seq does not load if a newer version has
// played its last moves before a rollback, and no digest confirms their replay.
func (k *Kind) errTailWithdrawn(id string, h *record.Head, seq uint64) error {
	why := fmt.Errorf("version %s has played its last moves%s, because they cannot be confirmed if %w",
		savepoint.UnpackVersion(h.Version), k.rollbackAdvice(h), errs.ErrContradicted)
	return &savepoint.ProgramError{Kind: k.Name, ID: id, Part: "state", Seq: seq, Why: why}
}

// rollbackAdvice is like [DB.TailAdvice], for moves of a release that was rolled back.
func (k *Kind) rollbackAdvice(h *record.Head) string {
	if !k.withdrawn(h) {
		return ""
	}
	return "; the release that was rolled back stored no state after these moves: start that release, and " + kindnote.CommandAdvice
}

// LacksFields reports whether the kind drops stored fields because of a rollback, in states that it
// decodes and replays.
func (k *Kind) LacksFields() bool {
	lossAccepted := k.Fields.Lossy || k.Fields.Waiver.LacksFields()
	return lossAccepted && k.Patched == nil
}

// DropsFieldsOf reports whether the latest stored state of a machine with the head h may have
// fields that the kind drops.
func (k *Kind) DropsFieldsOf(h *record.Head) bool {
	switch {
	case !k.LacksFields():
		return false
	case h.HandedBack:
		return true
	case !k.Fields.Lossy:
		return false
	}
	newerVersion := h.Version > k.PackedVersion
	otherShape := h.StateSeq > 0 && h.State.Shape != k.Shape
	if h.Recorded {
		otherShape = h.RecordedShape != k.Shape
	}
	return newerVersion || otherShape
}

// restates reports whether the next write to such a machine begins with the full state. That stores
// the loss, so a release that has the fields again does not get them back from a replay.
func (k *Kind) restates(h *record.Head) bool {
	return k.DropsFieldsOf(h) && savepoint.KeepsEvents(k.Strategy)
}
