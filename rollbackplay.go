package savepoint

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/projection"
	"github.com/liap-tui/savepoint/internal/record"
)

// A rollback lets play continue between a Migrate to an older version and the start of the older
// release. Each write migrates its machine up, adds its own records, and migrates the result back
// down, all in one step. So the file never holds a head of the newer version, not even after a
// crash, and the older release can rehearse and take over at any time.
//
// A rollback exists only in memory. If it were stored, an older release could not be relied on to
// remove it, and it would apply to the next deploy of the newer version.
type rollback struct {
	to     Version
	noDown bool // Down is missing or is not used, so no write can be converted

	closing atomic.Bool  // only the handlers of projections may still write
	writes  atomic.Int64 // counts the writes that were admitted
}

// rollBack migrates all machines back to version To, and keeps them there. If that fails, the kind
// is written as it was before the call.
func (m *migrator) rollBack(ctx context.Context) (err error) {
	db, k := m.db, m.kind
	path, _ := k.path(m.opt.To) // checkTarget has reported an error.
	r := &rollback{to: m.opt.To, noDown: m.opt.Restore || !hasDown(path)}
	before := k.rollback.Swap(r)
	defer func() {
		if err != nil {
			k.rollback.CompareAndSwap(r, before)
		}
	}()
	// A draft reads k.rollback while it holds its machine's lock, so this waits for all that have
	// missed r. A write that fails is reported to its own caller, and leaves nothing to roll back.
	_ = db.flush(ctx)
	unread, err := db.projections.Absent(ctx)
	if err == nil {
		err = m.sweep(ctx)
	}
	if err == nil {
		err = m.checkOlderProgram(ctx)
	}
	if err != nil {
		return err
	}
	m.rep.Behind = append(unread, db.projections.CatchUp(ctx)...)
	db.log.Info("a kind was rolled back: start the older release, or migrate to the current version to cancel the rollback", "kind", k.name, "to", r.to)
	return nil
}

// hasDown reports whether every state migration on a path has a Down function.
func hasDown(path []*hop) bool {
	return !slices.ContainsFunc(path, func(h *hop) bool { return h.state != nil && h.state.Down == nil })
}

// goesBack reports whether a rollback applies to the draft's records.
func (d *draft) goesBack() bool {
	return d.back != nil && d.seq > d.m.seq && d.h.Version > d.back.to.pack() && d.m.live != nil
}

// goBack ends a write during a rollback with a record of the state in the older version. A deleted
// machine needs none, because it does not keep the older release from starting.
func (d *draft) goBack(ctx context.Context) error {
	k, r := d.m.kind, d.back
	if r.closing.Load() && !projection.InHandler(ctx) {
		return ErrClosed
	}
	r.writes.Add(1)
	if d.h.Deleted {
		if d.m.h.Version == r.to.pack() && d.h.Snapshot < d.m.seq {
			d.keepStored() // No later state of that version follows.
		}
		return nil
	}
	if r.noDown {
		return fmt.Errorf("%w: the kind was rolled back to version %s without Down: repeat the write in the older release, or call Migrate without To to cancel the rollback", ErrUnavailable, r.to)
	}
	if err := d.encodeState(); err != nil {
		return err
	}
	u := &upcaster{kind: k, id: d.m.id}
	old, err := u.rollBack(d.seq, r.to, d.snaps.encoded)
	if err != nil {
		return err
	}
	up, st, err := u.live(d.seq, r.to.pack(), old)
	if err != nil {
		return err
	}
	d.key.final = new(d.newKey(nil).Key)
	d.key.final.Seq++ // See extendKey.
	env := record.Envelope{Time: d.now, Version: r.to.pack(), Name: replacedName, Reason: reasonMigrated, From: d.h.Phase,
		Origin: uint8(OriginSystem), Cause: fmt.Sprintf(record.CauseMigrated, k.version, r.to) + record.CauseAfterWrite, Payload: old}
	if err := d.addState(&env, st, up, false); err != nil {
		return err
	}
	if k.strategy != EventSourced {
		d.snaps.saved = false
		d.stateSnapshot(env.Version, old, cmp.Or(d.snaps.because, reasonMigrated), nil)
	}
	return nil
}

// endsWrite reports whether goBack has added e, so that it belongs to the same write as the record
// before it.
func endsWrite(e *record.Envelope) bool {
	return e.Reason == reasonMigrated && strings.HasSuffix(e.Cause, record.CauseAfterWrite)
}

// extendKey makes a repeat of the write that record seq ends (see endsWrite) return that seq, as
// the write did. The record itself has no key, or readers would count the move twice.
func extendKey(keys []knownKey, seq uint64) {
	if n := len(keys); n > 0 && keys[n-1].Seq+1 == seq {
		keys[n-1].Seq = seq
	}
}

// rollbacks returns the rollbacks of all kinds that have one.
func (db *DB) rollbacks() (all []*rollback) {
	kinds, _ := db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		if r := k.rollback.Load(); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// finishRollbacks ends play on the kinds that were rolled back, and lets the running projections
// read the last moves, which the older release cannot decode. Their handlers may write to those
// kinds too, so it repeats until there are no new writes.
func (db *DB) finishRollbacks(ctx context.Context) {
	all := db.rollbacks()
	if len(all) == 0 {
		return
	}
	ctx, cancel := db.projections.Closing(ctx)
	defer cancel()
	for _, r := range all {
		r.closing.Store(true)
	}
	for written := true; written; {
		_ = db.flush(ctx) // Shutdown flushes again, and reports an error then.
		if behind := db.projections.CatchUp(ctx); len(behind) > 0 {
			db.log.Warn("closing after a rollback although projections have not read all records: the older release cannot pass them the records of this version", "projections", behind)
			return
		}
		written = false
		for _, r := range all {
			written = r.writes.Swap(0) > 0 && ctx.Err() == nil || written
		}
	}
}
