package savepoint

import (
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

var defaultSnapshotPolicy = SnapshotPolicy{Events: 100, Every: 5 * time.Minute, OnPhase: Off, OnError: Off, OnClose: On, Keep: 10, MaxAge: -1}

// or returns p with its zero fields set from d.
func (p SnapshotPolicy) or(d SnapshotPolicy) SnapshotPolicy {
	orDefault(&p.Events, d.Events)
	orDefault(&p.Every, d.Every)
	orDefault(&p.OnPhase, d.OnPhase)
	orDefault(&p.OnError, d.OnError)
	orDefault(&p.OnClose, d.OnClose)
	orDefault(&p.Keep, d.Keep)
	orDefault(&p.MaxAge, d.MaxAge)
	return p
}

// prunes reports whether the policy limits the number or the age of snapshots.
func (p *SnapshotPolicy) prunes() bool { return p.Keep >= 0 || p.MaxAge > 0 }

// snapshotDue reports whether the policy calls for a snapshot with the draft's write, and why.
func (d *draft) snapshotDue() (reason string, due bool) {
	k := d.m.kind
	p := &k.policy
	switch {
	case k.strategy == SnapshotOnly:
		return record.SnapshotEveryWrite, true
	case d.snaps.revised:
		return record.SnapshotRevision, true
	case d.m.dependsOn != "":
		return d.m.dependsOn, true
	case !k.strategy.byPolicy() || d.seq == d.m.seq:
		return "", false
	}
	switch reason := d.eventsSnapshotReason(); {
	case reason != "":
		return reason, true
	case p.intervalOver(d):
		return record.SnapshotInterval, true
	case p.OnPhase == On && d.changesPhase():
		return record.SnapshotPhase, true
	case p.OnError == On && d.made.has(func(t *engine.Terms) bool { return t.Name == markedName }):
		return record.SnapshotError, true
	}
	if k.snapshot != nil {
		var when bool
		var err error
		d.lend().to(borrower{function: "SnapshotWhen"}, func() { when, err = k.wantsSnapshot(d.value()) })
		if err != nil {
			d.db.log.Warn("SnapshotWhen panicked: the write continues without that snapshot; fix Kind.SnapshotWhen", "kind", k.name, "id", d.m.id, "error", err)
		}
		return record.SnapshotAsked, when
	}
	return "", false
}

// changesPhase reports whether any of the draft's records changes the phase.
func (d *draft) changesPhase() bool {
	return d.made.has(func(t *engine.Terms) bool { return t.From != t.To })
}

// storesResults reports whether the kind stores a snapshot of each finished machine, so that its
// result does not depend on a later Apply.
func (k *kind) storesResults() bool {
	p := &k.policy
	if !k.replaysApply() || !k.strategy.byPolicy() {
		return false
	}
	periodic := p.Events > 0 || p.Every > 0
	triggered := p.OnPhase == On || p.OnError == On || p.OnClose == On || k.snapshot != nil
	return periodic || triggered
}

// storeResult adds the state's digest to a write that finishes or deletes its machine, which then
// needs no second write when it leaves the cache. It also adds the snapshot of a finished machine.
func (d *draft) storeResult() error {
	m := d.m
	k := m.kind
	lacksSnapshot := !d.h.Deleted && !d.snaps.current
	wantsSnapshot := lacksSnapshot && d.canSnapshot() && k.storesResults()
	if !wantsSnapshot && !headNeedsSum(k, d.seq, &d.h) {
		return nil
	}
	if m.live == nil || !m.resumable() {
		return nil
	}
	if err := d.encodeState(); err != nil {
		// A state that cannot be encoded could never be loaded or repaired. One that only exceeds
		// MaxState can be loaded, and must not keep the game from ending.
		leavesNewState := d.state.grows && !d.h.Deleted
		if leavesNewState && !onlyTooManyBytes(err) {
			return err
		}
		return nil
	}
	if !wantsSnapshot || !d.hasRoomForResult() {
		return nil
	}
	return d.snapshot(record.SnapshotPhase, nil)
}

// storeResultBeforeDeletion adds a snapshot of a finished machine whose latest record has none. A
// deleted machine gets none later, so its result would depend on a later Apply.
func (d *draft) storeResultBeforeDeletion() error {
	m := d.m
	k := m.kind
	if !k.final[d.h.Phase] || d.h.Snapshot == d.seq || !k.storesResults() {
		return nil
	}
	ownState := d.h.Version == k.packed && !k.dropsFieldsOf(&d.h)
	if !ownState || m.live == nil || !m.resumable() {
		return nil
	}
	if err := d.encodeState(); err != nil {
		return nil // The deletion does not depend on the snapshot.
	}
	if !d.hasRoomForResult() {
		return nil
	}
	d.ensureBase()
	return d.snapshot(record.SnapshotPhase, nil)
}

// A stepUsage is what the drafts of one step hold before they are completed.
type stepUsage struct {
	machines, items int
	bytes           int64
}

func stepUsageOf(drafts ...*draft) *stepUsage {
	used := &stepUsage{machines: len(drafts)}
	for _, d := range drafts {
		used.items += 1 + len(d.made.events) + len(d.snaps.made)
		used.bytes += d.made.size
	}
	return used
}

// hasRoomForResult reports whether a snapshot takes at most half of the draft's share of the room
// that the engine's limits leave in its step.
func (d *draft) hasRoomForResult() bool {
	limits := d.db.eng.Limits()
	used := d.snaps.step
	if used == nil {
		used = stepUsageOf(d)
	}
	size := int64(len(d.snaps.encoded)) + sizeOfKeys(d.m.keys) + writeOverhead
	bytesFit := limits.MaxStep == 0 || used.bytes+2*size*int64(used.machines) <= int64(limits.MaxStep)
	itemsFit := limits.MaxItems == 0 || used.items+2*used.machines <= limits.MaxItems
	return bytesFit && itemsFit
}

// flushDue reports whether a write by Store.Go under SnapshotOnly must store the state now, instead
// of leaving the change in memory.
func (d *draft) flushDue() bool {
	p := &d.m.kind.policy
	unsavedRecords := d.seq - d.m.queued
	if p.Events > 0 && unsavedRecords >= uint64(p.Events) {
		return true
	}
	return d.m.queued > 0 && p.intervalOver(d)
}

// intervalOver reports whether Every has elapsed since the latest snapshot. It also reports true if
// the clock has been set back by as much; otherwise no snapshot would be stored until the clock had
// caught up.
func (p *SnapshotPolicy) intervalOver(d *draft) bool {
	since := d.now - d.lastSnapshot()
	every := p.Every.Microseconds()
	if every <= 0 {
		return false
	}
	return since >= every || since <= -every
}

// writeOverhead allows for the head, and for the metadata of a record and a snapshot.
const writeOverhead = 1 << 10
