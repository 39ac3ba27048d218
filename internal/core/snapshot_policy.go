package core

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// snapshotDue reports whether the policy calls for a snapshot with the draft's write, and why.
func (d *Draft) snapshotDue() (reason string, due bool) {
	k := d.Machine.Kind
	p := &k.policy
	switch {
	case k.Strategy == savepoint.SnapshotOnly:
		return record.SnapshotEveryWrite, true
	case d.snaps.revised:
		return record.SnapshotRevision, true
	case d.Machine.dependsOn != "":
		return d.Machine.dependsOn, true
	case !savepoint.SnapshotsByPolicy(k.Strategy) || d.Seq == d.Machine.Seq:
		return "", false
	}
	switch reason := d.eventsSnapshotReason(); {
	case reason != "":
		return reason, true
	case intervalOver(p, d) && (k.timed || !d.recordSuffices()):
		return record.SnapshotInterval, true
	case p.OnPhase == savepoint.On && d.changesPhase():
		return record.SnapshotPhase, true
	case p.OnError == savepoint.On && d.addsMark():
		return record.SnapshotError, true
	}
	if k.SnapshotWhen != nil {
		var when bool
		var err error
		d.lend().to(borrower{function: "SnapshotWhen"}, func() { when, err = k.wantsSnapshot(d.Value()) })
		if err != nil {
			d.DB.Log.Warn("SnapshotWhen panicked: the write continues without that snapshot; fix Kind.SnapshotWhen",
				"kind", k.Name, "id", d.Machine.ID, "error", err)
		}
		return record.SnapshotAsked, when
	}
	return "", false
}

// recordSuffices reports whether a snapshot would only repeat what the draft's latest record holds.
// A load then follows at most SnapshotPolicy.Events deltas. A mirror has nothing but snapshots.
func (d *Draft) recordSuffices() bool {
	k := d.Machine.Kind
	return d.Head.Recorded && !k.Mirrored && k.policy.Events > 0
}

// changesPhase reports whether any of the draft's records changes the phase.
func (d *Draft) changesPhase() bool {
	return d.made.has(func(t *engine.Terms) bool { return t.From != t.To })
}

// addsMark reports whether any of the draft's records is a mark.
func (d *Draft) addsMark() bool {
	return d.made.has(func(t *engine.Terms) bool { return t.Name == record.Marked })
}

// StoresResults reports whether the kind stores a snapshot of a finished machine whose state is not
// recorded, so that its result does not depend on a later Apply.
func (k *Kind) StoresResults() bool {
	p := &k.policy
	if !k.ReplaysApply() || !savepoint.SnapshotsByPolicy(k.Strategy) {
		return false
	}
	periodic := p.Events > 0 || p.Every > 0
	triggered := p.OnPhase == savepoint.On || p.OnError == savepoint.On ||
		p.OnClose == savepoint.On || k.SnapshotWhen != nil
	return periodic || triggered
}

// storeResult adds the state's digest to a write that finishes or deletes its machine, which then
// needs no second write when it leaves the cache. It also adds the snapshot of a finished machine.
func (d *Draft) storeResult() error {
	m := d.Machine
	k := m.Kind
	lacksSnapshot := !d.Head.Deleted && !d.snaps.current && !d.recordSuffices()
	wantsSnapshot := lacksSnapshot && d.CanSnapshot() && k.StoresResults()
	if !wantsSnapshot && !HeadNeedsSum(k, d.Seq, &d.Head) {
		return nil
	}
	if m.Live == nil || !m.resumable() {
		return nil
	}
	if err := d.EncodeState(); err != nil {
		// A state that cannot be encoded could never be loaded or repaired. One that only exceeds
		// MaxState can be loaded, and must not keep the game from ending.
		leavesNewState := d.state.grows && !d.Head.Deleted
		if leavesNewState && !onlyTooManyBytes(err) {
			return err
		}
		return nil
	}
	if !wantsSnapshot || !d.hasRoomForResult() {
		return nil
	}
	return d.Snapshot(record.SnapshotPhase, nil)
}

// StoreOutgoingState adds a snapshot of the state that a deletion or a repair is about to replace,
// unless it has one. It gets none later, so it would depend on a later Apply.
func (d *Draft) StoreOutgoingState() error {
	m := d.Machine
	k := m.Kind
	if d.Head.Recorded || d.Head.Snapshot == d.Seq || !k.StoresResults() {
		return nil
	}
	ownState := d.Head.Version == k.PackedVersion && !k.DropsFieldsOf(&d.Head)
	if !ownState || m.Live == nil || !m.resumable() {
		return nil
	}
	if err := d.EncodeState(); err != nil {
		return nil // The write does not depend on the snapshot.
	}
	if !d.hasRoomForResult() {
		return nil
	}
	if !k.Final[d.Head.Phase] && d.DB.diskLacks(int64(len(d.snaps.encoded))) {
		d.DB.Log.Warn("the disk is nearly full, so a state that is deleted or repaired gets no snapshot: it may become unreadable if a rule changes",
			"kind", k.Name, "id", m.ID)
		return nil
	}
	d.ensureBase()
	d.snaps.outgoing = true
	return d.Snapshot(record.SnapshotPhase, nil)
}

// A stepUsage is what the drafts of one step hold before they are completed.
type stepUsage struct {
	machines, items int
	bytes           int64
}

func stepUsageOf(drafts ...*Draft) *stepUsage {
	used := &stepUsage{machines: len(drafts)}
	for _, d := range drafts {
		used.items += 1 + len(d.made.events) + len(d.snaps.made)
		used.bytes += d.made.size
	}
	return used
}

// WriteOverhead is the number of bytes to allow for the head, and for the metadata of a record and
// a snapshot.
const WriteOverhead = 1 << 10

// hasRoomForResult reports whether a snapshot takes at most half of the draft's share of the room
// that the engine's limits leave in its step.
func (d *Draft) hasRoomForResult() bool {
	limits := d.DB.Engine.Limits()
	used := d.snaps.step
	if used == nil {
		used = stepUsageOf(d)
	}
	size := int64(len(d.snaps.encoded)) + sizeOfKeys(d.Machine.Keys) + WriteOverhead
	bytesFit := limits.MaxStep == 0 || used.bytes+2*size*int64(used.machines) <= int64(limits.MaxStep)
	itemsFit := limits.MaxItems == 0 || used.items+2*used.machines <= limits.MaxItems
	return bytesFit && itemsFit
}

// flushDue reports whether a write by Store.Go under SnapshotOnly must store the state now, instead
// of leaving the change in memory.
func (d *Draft) flushDue() bool {
	p := &d.Machine.Kind.policy
	unsavedRecords := d.Seq - d.Machine.queued
	if p.Events > 0 && unsavedRecords >= uint64(p.Events) {
		return true
	}
	return d.Machine.queued > 0 && intervalOver(p, d)
}

// intervalOver reports whether Every has elapsed since the latest snapshot. It also reports true if
// the clock has been set back by as much; otherwise no snapshot would be stored until the clock had
// caught up.
func intervalOver(p *config.SnapshotPolicy, d *Draft) bool {
	since := d.Now - d.lastSnapshot()
	every := p.Every.Microseconds()
	if every <= 0 {
		return false
	}
	return since >= every || since <= -every
}

// lastSnapshot returns the time of the latest snapshot in Unix microseconds. The first write counts
// as a snapshot, because it stores the base.
func (d *Draft) lastSnapshot() int64 {
	if d.Head.SnapshotTime != 0 {
		return d.Head.SnapshotTime
	}
	return d.Head.Created
}
