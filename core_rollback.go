package savepoint

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A rollback lets play continue between a Migrate to an older version and the start of the older
// release. Each write migrates its machine up, adds its own records, and migrates the result back
// down, all in one step. So the file never holds a head of the newer version, not even after a
// crash, and the older release can rehearse and take over at any time.
//
// The converted record also holds the state that it was made from, and the newer release continues
// from that state; see [record.Newer]. So nothing is lost until the older release writes to the
// machine, and a rollback can simply end, as it does with the process.
type rollback struct {
	to         Version
	storedNote *kindnote.Rollback // nil if all writes are rejected
	noDown     bool               // Down is missing or is not used, so no write can be converted
	acceptLoss bool
	restore    bool
	previous   bool // the command rollback has begun it, so to may be the kind's version
	canceling  bool // to is the kind's version, and machines are being reinstated

	closing atomic.Bool  // only the handlers of projections may still write
	writes  atomic.Int64 // counts the writes that were admitted
}

// A suspendedRollback is a Restore that Register has canceled. Close repeats it unless the process
// has written to the kind, because the older release must still start after a tool has run.
type suspendedRollback struct {
	opt MigrateOptions
	pos uint64 // the database's last position after that
}

// goesBack reports whether the draft's rollback applies to its records.
func (d *draft) goesBack() bool {
	addsRecords := d.seq > d.m.seq
	if !addsRecords || d.m.live == nil {
		return false
	}
	newerThanTarget := d.h.Version > d.back.to.pack()
	notYetHandedBack := d.back.previous && !d.wentBack
	return newerThanTarget || notYetHandedBack
}

// checkReinstated rejects a write to a machine that a canceled rollback has yet to reinstate.
func (d *draft) checkReinstated() error {
	addsRecords := d.seq > d.m.seq
	if !d.back.canceling || !addsRecords {
		return nil
	}
	n := d.m.newer
	awaitsReinstatement := n != nil && n.TakenBack == d.back.storedNote.ID()
	if awaitsReinstatement {
		return fmt.Errorf("%w: a rollback is being canceled: retry the write, and if this lasts, call Migrate without To", ErrUnavailable)
	}
	return nil
}

// beginOlder declares that the draft's next records are in the form of the version to which the
// kind is rolled back. phase is the machine's phase in that version, or "" if it is unknown.
func (d *draft) beginOlder(phase string) {
	d.wentBack = true
	d.olderPhase = phase
}

// ignoreRollback exempts the draft from its kind's rollback, which it is canceling.
func (d *draft) ignoreRollback() { d.back = nil }

// endWithOlder adds env, which holds the draft's state in an older version, as the last record of
// the caller's write. The live state stays as it is, and encodeState must have encoded it.
func (d *draft) endWithOlder(env *record.Envelope) error {
	d.key.final = new(d.newKey(nil).Key)
	d.key.final.Seq++ // See extendKey.
	if err := d.addState(env, d.m.live, d.snaps.encoded, false); err != nil {
		return err
	}
	if d.m.kind.strategy != EventSourced {
		d.snaps.saved = false
		d.stateSnapshot(env.Version, env.Payload, cmp.Or(d.snaps.because, reasonMigrated), nil)
	}
	return nil
}

// endsWrite reports whether goBack has added e, so that it belongs to the same write as the record
// before it.
func endsWrite(e *record.Envelope) bool {
	return e.Reason == reasonMigrated && strings.HasSuffix(e.Cause, record.CauseAfterWrite)
}

// reinstates reports whether a canceled rollback wrote the record.
func reinstates(e *record.Envelope) bool {
	return e.Reason == reasonMigrated && strings.Contains(e.Cause, record.CauseCanceled)
}

// restoredSeq examines whether env is the record of a rollback with the option Restore, or of a
// canceled rollback. If so, it returns the seq of the record whose state was restored.
func restoredSeq(env *record.Envelope) (seq uint64, ok bool) {
	if env.Name != replacedName || env.Reason != reasonMigrated {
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

// keepOlder adds a snapshot of the machine's state before its migration, in the older version's
// form, unless the machine already has a snapshot at that seq. Pruning never removes the last
// snapshot of a version, so this snapshot stays available for a rollback. If keepOlder fails, it
// logs a warning and the migration continues. A rollback then returns to an older state, and
// [Store.Migrate] reports that.
func (d *draft) keepOlder() {
	if d.seq == d.m.seq {
		d.keepStored(record.SnapshotBeforeMigration)
	}
}

// keepStored is like keepOlder, but the draft may already have records.
func (d *draft) keepStored(reason string) {
	m := d.m
	k := m.kind
	if m.seq == 0 || m.h.Snapshot == m.seq {
		return
	}
	ctx := context.Background() // one read of the engine
	err := m.awaitQueued(ctx)
	var t *record.StateTail
	if err == nil {
		t, err = d.db.storedState(ctx, k, m.id, m.seq)
	}
	var enc []byte
	if err == nil {
		enc = encodedStateTail(t)
		if most := d.db.opt.MaxState; len(enc) > most {
			err = fmt.Errorf("%w: the machine's latest snapshot and the events after it have %d bytes, more than Options.MaxState %d", ErrTooLarge, len(enc), most)
		}
	}
	if err != nil {
		if !errors.Is(err, ErrNotFound) {
			d.db.log.Warn("cannot keep a machine's state from before its migration, so a rollback without Down may lose its last moves", "kind", k.name, "id", m.id, "version", unpackVersion(m.h.Version), "error", err)
		}
		return
	}
	s := newSnapshot(m, m.seq, m.h.Version, &m.h, enc)
	s.Time = d.now
	s.Reason = reason
	s.Newer = m.newer
	for i := range m.keys {
		s.Keys = append(s.Keys, m.keys[i].Key)
	}
	d.h.Snapshot = m.seq
	d.h.SnapshotTime = d.now
	d.addSnapshot(s)
}

// storedState returns the state right after record to in stored form: a stored state and the
// records that follow it. It calls no application functions.
func (db *DB) storedState(ctx context.Context, k *kind, id string, to uint64) (*record.StateTail, error) {
	snapTo := to
	for {
		t, from, err := db.storedStateFrom(ctx, k, id, snapTo, to)
		if err == nil || from == 0 || !rebuildable(err) {
			return t, err
		}
		snapTo = from - 1 // The snapshot or a record after it is corrupt.
	}
}

// storedStateFrom is like storedState, but starts from the latest snapshot at or before snapTo, or
// from a full state after it. from is the seq of that snapshot.
func (db *DB) storedStateFrom(ctx context.Context, k *kind, id string, snapTo, to uint64) (t *record.StateTail, from uint64, err error) {
	log := db.logOf(k, id)
	var damage error // the first corruption found
	_, err = log.Walk(ctx, machinelog.NewestSnapshot(snapTo).AndRecords(to).Complete(), func(e *machinelog.Entry) error {
		if e.IsSnapshot {
			from = e.Seq
		}
		switch {
		case t != nil && e.Last <= t.Seq:
		case e.Err != nil:
			t = nil
			if damage == nil {
				damage = log.lost(e)
			}
		case e.IsSnapshot:
			t = &record.StateTail{Seq: e.Seq, Version: e.Snapshot.Version, State: bytes.Clone(e.Snapshot.State)}
		case e.Whole():
			t = &record.StateTail{Seq: e.Seq, Version: e.Record.Version, State: bytes.Clone(e.Record.Payload)}
		case t != nil:
			t.Records = append(t.Records, bytes.Clone(e.Bytes))
		}
		return nil
	})
	if err != nil {
		return nil, from, wrapEngineError(k, id, err)
	}
	if t == nil {
		if damage == nil {
			damage = corrupt(k, id, "event", to, machinelog.ErrMissing)
		}
		return nil, from, damage
	}
	if k.patched != nil {
		if err := foldPatches(t); err != nil {
			return nil, from, corrupt(k, id, "event", t.Seq, err)
		}
	}
	return t, from, nil
}

// encodedStateTail encodes t as the payload of a record or a snapshot. If t has no records, the
// payload is just the state.
func encodedStateTail(t *record.StateTail) []byte {
	if len(t.Records) == 0 {
		return t.State
	}
	return t.Append(nil)
}

// leftByRollback reports whether the operator has accepted that this release lacks a stored kind.
func (db *DB) leftByRollback(ctx context.Context, kind string) bool {
	n, _, err := kindnote.Read(ctx, db.eng, kind)
	return err == nil && n.Consent() != nil && n.Consent().Kind
}

// newerEvent returns an error that matches ErrNewer if only a release that was rolled back has the
// event, and otherwise nil.
func (k *kind) newerEvent(name string) error {
	if !k.fields.Waiver.LacksEvent(name) {
		return nil
	}
	return fmt.Errorf("%w: only a release that was rolled back has the event %q", ErrNewer, name)
}

// lacksFields reports whether the kind drops stored fields because of a rollback, in states that it
// decodes and replays.
func (k *kind) lacksFields() bool {
	lossAccepted := k.fields.Lossy || k.fields.Waiver.LacksFields()
	return lossAccepted && k.patched == nil
}

// dropsFieldsOf reports whether the latest stored state of a machine with the head h may have
// fields that the kind drops.
func (k *kind) dropsFieldsOf(h *record.Head) bool {
	switch {
	case !k.lacksFields():
		return false
	case h.HandedBack:
		return true
	case !k.fields.Lossy:
		return false
	}
	newerVersion := h.Version > k.packed
	otherShape := h.StateSeq > 0 && h.State.Shape != k.shape
	return newerVersion || otherShape
}

// restates reports whether the next write to such a machine begins with the full state. That stores
// the loss, so a release that has the fields again does not get them back from a replay.
func (k *kind) restates(h *record.Head) bool { return k.dropsFieldsOf(h) && k.strategy.keepsEvents() }
