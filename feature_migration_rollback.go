package savepoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// setRollback replaces the kind's rollback with r, which may be nil. The time in which a rollback
// keeps players from moving counts as downtime.
func (db *DB) setRollback(k *kind, r *rollback) (before *rollback) {
	if r.blocks() {
		db.uptime.Hold()
	}
	before = k.rollback.Swap(r)
	if before.blocks() {
		db.uptime.Release()
	}
	return before
}

func (r *rollback) blocks() bool {
	if r == nil {
		return false
	}
	return r.noDown || (r.canceling && r.storedNote.Restore)
}

// tryAll is the dry run that precedes a rollback. It returns an error if any machine fails.
func (m *migrator) tryAll(ctx context.Context) error {
	_ = m.db.flush(ctx) // A write that fails is reported to its own caller.
	asked := m.opt
	m.opt.DryRun, m.opt.Progress = true, nil
	err := m.sweep(ctx)
	m.opt, m.rep.Migrated = asked, 0
	if err == nil && len(m.rep.Failed) > 0 {
		err = m.refusal()
	}
	if err == nil || !m.opt.Restore {
		m.rep.Changes = nil
	}
	return err
}

// rollBack migrates all machines back to version To, and keeps them there. If that fails, an earlier
// rollback continues. If there is none, this one is canceled.
func (m *migrator) rollBack(ctx context.Context) (err error) {
	db, k := m.db, m.kind
	if err := m.tryAll(ctx); err != nil {
		return err
	}
	begun := &kindnote.Rollback{From: k.packed, To: m.opt.To.pack(), Time: micros(db.opt.Now()), Restore: m.opt.Restore, AcceptLoss: m.opt.AcceptLoss}
	if m.opt.To != k.version { // The note tells releases apart by their versions.
		if begun, err = kindnote.BeginRollback(ctx, db.eng, db.notes, k.stored, k.keyOf(""), *begun); err != nil {
			return err
		}
	}
	path, _ := k.path(m.opt.To) // checkTarget has reported an error.
	r := &rollback{to: m.opt.To, storedNote: begun, acceptLoss: m.opt.AcceptLoss, restore: m.opt.Restore, previous: m.previous != nil,
		noDown: m.opt.Restore || !hasDown(path)}
	m.back, m.before = r, db.setRollback(k, r)
	defer func() {
		if err != nil {
			err = errors.Join(err, m.abandon(ctx))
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

// abandon ends the rollback that the call has begun. If it has replaced another, that one continues.
func (m *migrator) abandon(ctx context.Context) error {
	switch k := m.kind; {
	case k.rollback.Load() != m.back:
	case m.before != nil && !m.before.canceling, m.opt.To == k.version:
		m.db.setRollback(k, m.before)
	default:
		return m.cancelRollback(context.WithoutCancel(ctx), m.back.storedNote)
	}
	return nil
}

// cause returns the start of Meta.Cause for the rollback's records.
func (r *rollback) cause(k *kind) string {
	cause := fmt.Sprintf(record.CauseMigrated, k.version, r.to)
	if r.previous {
		cause += record.CauseForPrevious
	}
	return cause
}

// hasDown reports whether every state migration on a path has a Down function.
func hasDown(path []*hop) bool {
	return !slices.ContainsFunc(path, func(h *hop) bool { return h.state != nil && h.state.Down == nil })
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
			d.keepStored(record.SnapshotBeforeMigration) // No later state of that version follows.
		}
		return nil
	}
	if r.noDown || (d.m.newer != nil && d.m.newer.TakenBack == r.storedNote.ID()) {
		return fmt.Errorf("%w: the kind was rolled back to version %s without Down: retry the write in the older release", ErrUnavailable, r.to)
	}
	if err := d.encodeState(); err != nil {
		return err
	}
	u := &upcaster{kind: k, id: d.m.id}
	c, err := u.rollBack(d.seq, r.to, d.snaps.encoded)
	if err != nil {
		return err
	}
	if len(c.lost) > 0 && !r.acceptLoss {
		return fmt.Errorf("%w: the kind was rolled back to version %s without Down, and the write would lose %s: retry it in the older release", ErrUnavailable, r.to, strings.Join(c.lost, ", "))
	}
	env := record.Envelope{Time: d.now, Version: r.to.pack(), Name: replacedName, Reason: reasonMigrated, From: d.h.Phase,
		Origin: uint8(OriginSystem), Cause: r.cause(k) + record.CauseAfterWrite, Payload: c.old,
		Newer: d.newerState(r, d.snaps.encoded, c.st, false)}
	return d.endWithOlder(&env)
}

// rollbacks returns the rollbacks of all kinds that have one.
func (db *DB) rollbacks() (all []*rollback) {
	kinds, _ := db.kinds.named(nil) // fails only for a name
	for _, k := range kinds {
		if r := k.rollback.Load(); r != nil && !r.canceling {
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
			written = (r.writes.Swap(0) > 0 && ctx.Err() == nil) || written
		}
	}
}

// migrateBack rolls a draft's machine back to the older version m.opt.To. It adds a record with the
// state in that version's form.
func (m *migrator) migrateBack(ctx context.Context, d *draft) (*MachineChange, error) {
	k, to := m.kind, m.opt.To
	u := &upcaster{kind: k, id: d.m.id}
	now, err := k.encode(d.value())
	if err != nil {
		return nil, err
	}
	if err := d.m.awaitQueued(ctx); err != nil { // Restore reads the engine
		return nil, err
	}
	c := &MachineChange{ID: u.id, Seq: d.seq, From: k.version, To: to}
	old, err := m.olderState(ctx, u, c, &d.h, now)
	if err != nil {
		return c, err
	}
	if c.Deleted {
		d.setOptions(m.writeOptions(fmt.Sprintf("back to version %s, which has no state of it", to)))
		return c, m.removeCreated(ctx, d, now)
	}
	up, st, err := u.live(d.seq, old.version, old.state)
	if err != nil {
		return nil, err
	}
	newer := d.newerState(m.back, now, st, c.TakenBack > 0)
	if newer != nil && newer.TakenBack == 0 {
		up, st = now, d.m.live
	}
	cause := m.back.cause(k)
	if m.opt.Restore {
		cause += record.CauseRestored + strconv.FormatUint(c.Restored, 10)
	}
	d.setOptions(m.writeOptions(cause))
	d.beginOlder(m.olderPhase(ctx, u, &old, st))
	deleted := d.h.Deleted
	env := d.envelope(replacedName)
	env.Version = old.version
	env.Reason = reasonMigrated
	env.Payload = old.state
	env.Newer = newer
	if c.TakenBack > 0 { // Kind.Resume cannot change the state of an older version.
		env.Postponed = d.restartPostponement(&rebuiltState{seq: old.seq, head: old.head, st: st})
	}
	if err := d.addState(&env, st, up, false); err != nil {
		return nil, err
	}
	if k.strategy != EventSourced {
		d.stateSnapshot(old.version, old.state, reasonMigrated, nil)
	}
	if deleted { // The older state has brought it back to life.
		if err := d.tombstone(old.version, newer); err != nil {
			return nil, err
		}
		if !k.strategy.keepsEvents() {
			d.stateSnapshot(old.version, old.state, reasonMigrated, nil)
		}
	}
	if !m.opt.Restore {
		return nil, nil
	}
	return c, nil
}

// removeCreated deletes a machine that a rollback cannot keep because a newer version created it.
// It first stores a tagged snapshot, because no snapshot of another version follows.
func (m *migrator) removeCreated(ctx context.Context, d *draft, now []byte) error {
	newer := d.newerState(m.back, now, d.m.live, true)
	err := d.migrate()
	if err == nil {
		err = d.replaceSnapshot(ctx, record.SnapshotBeforeRollback, []string{record.TagRollback})
	}
	if err != nil {
		return err
	}
	return d.tombstone(m.kind.packed, newer)
}

// newerState returns what a record of rollback r keeps of the encoded state now, or nil if Up
// reproduces that state. up is the result of Up, and takesBack means that r discards moves. In a
// game of package keep, Up cannot reproduce the IDs of the objects.
func (d *draft) newerState(r *rollback, now []byte, up any, takesBack bool) *record.Newer {
	k := d.m.kind
	if d.takenBackBy(r.storedNote) { // This is a further rollback.
		return d.newer
	}
	n := &record.Newer{Version: k.packed, State: k.withoutOrigin(now), Differs: takesBack || !k.hasValues(up, now)}
	if d.h.Deleted {
		return nil
	}
	needed := n.Differs || (k.patched != nil && k.upcasts(r.to.pack()))
	if !needed {
		return nil
	}
	if r.restore && n.Differs {
		n.TakenBack = r.storedNote.ID()
		n.Seq = d.seq
		n.Active = d.h.Active()
		n.Timing = d.h.Timing
	}
	return n
}

// olderState returns the machine's state in the form of the older version m.opt.To. The argument
// now is the encoded current state. Normally olderState converts it with the Down migrations.
//
// With the option Restore, olderState instead returns the stored state that lastOfVersion finds. It
// then sets c.Restored to the seq of that state, or sets c.Deleted if there is no such state.
func (m *migrator) olderState(ctx context.Context, u *upcaster, c *MachineChange, h *record.Head, now []byte) (p olderPoint, err error) {
	if !m.opt.Restore {
		converted, err := u.rollBack(c.Seq, m.opt.To, now)
		if err != nil {
			return p, err
		}
		m.warnOfExtraField(u.id, converted.old)
		if !h.Deleted {
			err = m.checkLoss(u.id, converted.lost)
		}
		return olderPoint{version: m.opt.To.pack(), state: converted.old}, err
	}
	if p, err = m.db.lastOfVersion(ctx, m.kind, u.id, m.opt.To.pack()); err != nil {
		return p, err
	}
	if p.version == 0 && !m.createdByNewer(h) {
		return p, fmt.Errorf("%w: %s %q may be from before the upgrade, but no state of version %s is kept: roll back with a Down instead of Restore, or delete the machine first%s", ErrCompacted, m.kind.name, u.id, m.opt.To, m.db.logOf(m.kind, u.id).unarchiveAdvice(ctx, h.Base))
	}
	if p.later == 0 && p.state != nil && p.uncertain && !h.Deleted {
		_, st, err := u.live(c.Seq, p.version, p.state)
		if err != nil {
			return p, err
		}
		if !m.kind.hasValues(st, now) {
			p.later = 1
		}
	}
	c.Restored = p.seq
	c.TakenBack = p.later
	c.Deleted = p.state == nil
	why := fmt.Errorf("the records were written by version %s", m.kind.version)
	if c.Deleted {
		why = fmt.Errorf("no state of version %s is kept, so the machine would be deleted", m.opt.To)
	}
	if (p.later > 0 || c.Deleted) && !m.opt.TakeBack {
		err = &LossError{Kind: m.kind.name, ID: u.id, From: p.seq + 1, To: c.Seq, Records: p.later, Why: why}
	}
	return p, err
}

// olderStateKept is how long retention keeps a machine's state from before a migration, at least.
const olderStateKept = 24 * time.Hour

// createdByNewer reports whether a machine that has no state of version To or an older one is known
// never to have had one.
func (m *migrator) createdByNewer(h *record.Head) bool {
	return h.Base == 0 || len(m.kind.stateShapes(Version{}, m.opt.To.Major)) == 0 ||
		m.db.opt.Now().Sub(stored(h.Created)) < olderStateKept || m.releases.NewerRanAt(m.opt.To.pack(), h.Created)
}

// tryBack is the dry run of migrateBack. It works on a copy of the state.
func (m *migrator) tryBack(ctx context.Context, u *upcaster, r *rebuiltState) (*MachineChange, error) {
	k, to := m.kind, m.opt.To
	now, err := k.encode(k.value(r.st))
	if err != nil {
		return nil, err
	}
	c := &MachineChange{ID: u.id, Seq: r.seq, From: k.version, To: to}
	old, err := m.olderState(ctx, u, c, &r.head, now)
	if err != nil {
		return c, err
	}
	if c.Deleted {
		return c, m.checkSize(u.id, 0, 3*len(now)) // See removeCreated.
	}
	up, st, err := u.live(r.seq, old.version, old.state)
	if err != nil {
		return c, err
	}
	newer := 0 // See newerState.
	lossy := !r.head.Deleted && !k.hasValues(st, now)
	differs := lossy || c.TakenBack > 0
	if differs || (k.patched != nil && k.upcasts(old.version)) {
		newer = len(k.withoutOrigin(now))
		if lossy {
			m.lossy.Add(1)
		}
	}
	if err := m.checkSize(u.id, len(old.state)+newer, 0); err != nil {
		return c, err
	}
	if m.opt.Restore { // Show what the players lose, in the current version's form.
		old.state = up
	}
	c.Differences = differences(k.withoutOrigin(now), old.state)
	if !r.head.Deleted {
		err = m.validate(u, r.seq, old.version, up)
	}
	return c, err
}

// checkSize returns an error if the engine would reject the write that rolls a machine back. states
// is the size of the states in its record, and more the size of any others.
func (m *migrator) checkSize(id string, states, more int) error {
	if m.kind.strategy.keepsEvents() && m.kind.strategy != EventSourced { // There is a snapshot too.
		states *= 2
	}
	if size, most := states+more+writeOverhead, m.db.eng.Limits().MaxStep; most > 0 && size > most {
		return fmt.Errorf("%w: rolling %s %q back needs a write of about %d bytes, but the engine's limit is %d: raise that limit, or delete the machine", ErrTooLarge, m.kind.name, id, size, most)
	}
	return nil
}

// checkOlderProgram returns an error if machines of newer versions remain, which would prevent a
// build with version To from registering the kind.
func (m *migrator) checkOlderProgram(ctx context.Context) error {
	to := m.opt.To
	if m.readsAnyway() {
		if n := len(m.rep.Failed); n > 0 {
			return m.remainingError(int64(n))
		}
		return nil
	}
	counts, err := engine.Versions(ctx, m.db.eng, m.kind.number, to.pack())
	if err != nil {
		return err
	}
	left := int64(0)
	for v, n := range counts {
		if v > to.pack() {
			left += n
		}
	}
	if left == 0 {
		return nil
	}
	return m.remainingError(left)
}

// remainingError returns the error of a rollback that has left some machines in newer versions.
func (m *migrator) remainingError(left int64) error {
	why := "another process or another Migrate call has written to them: stop it, and migrate again"
	if failed := m.rep.Failed; len(failed) > 0 {
		why = fmt.Sprintf("fix the failures that the report lists, and migrate again; the first is: %v", failed[0])
	}
	if m.previous != nil && len(m.rep.Failed) > 0 {
		return fmt.Errorf("%s cannot be rolled back: repair or delete what the error names, and repeat the command: %w", plural.Count(len(m.rep.Failed), "machine"), m.rep.Failed[0])
	}
	return fmt.Errorf("%s still %s a version newer than %s; %s", plural.Count(left, "machine"), plural.Pick(left, "has", "have"), m.opt.To, why)
}

// An olderPoint is the state to which a rollback returns a machine: the latest state that the
// machine had under the target version, or under a still older version that the target version can
// read.
type olderPoint struct {
	seq     uint64 // the state is right after this record
	version uint64
	phase   string // as that version names it
	state   []byte // as it is stored; nil: there is none, or the machine was deleted then
	later   int    // how many records changed the state since, not counting migration records

	head record.Head // with the times of the machine at seq, as far as they are known

	byMigration bool // the state comes from a snapshot that a migration or a rollback took
	// uncertain means that the next record need not have been a plain upgrade. Either a rollback has
	// kept a newer state, or the record is gone and may have been a recovery without an upgrade of
	// its own, as for a machine that could not be loaded.
	uncertain bool
}

// lastOfVersion returns the latest state that a machine had under the given version or an older
// one. That is the state after the last record that such a version wrote, or else the latest
// snapshot that such a version stored.
func (db *DB) lastOfVersion(ctx context.Context, k *kind, id string, version uint64) (p olderPoint, err error) {
	log := db.logOf(k, id)
	var damage error
	var found, deleted bool // deleted: at that point
	migrated := 0           // how many snapshots of migrations are after the one found
	head, h, err := log.read(ctx, log.all().Backward(true), func(e *machinelog.Entry) error {
		switch snap, env := e.Snapshot, e.Record; {
		case found && e.IsSnapshot:
		case found && e.Seq <= p.seq:
			return engine.Stop
		case e.Err != nil:
			damage = log.lost(e)
			if !e.IsSnapshot {
				p.later += int(e.Last - e.Seq + 1)
			}
		case e.IsSnapshot && snap.Version <= version:
			found = true
			deleted = snap.Deleted
			p.seq = e.Seq
			p.version = snap.Version
			p.state = bytes.Clone(snap.State)
			p.head, p.uncertain = headOf(snap), snap.Newer != nil || snap.OwnReason() == reasonMigrated
			p.phase, p.byMigration = snap.Phase, snap.OwnReason() == reasonMigrated || snap.OwnReason() == record.SnapshotBeforeMigration
		case e.IsSnapshot:
			if snap.OwnReason() == reasonMigrated {
				migrated++
			}
		case env.Version <= version:
			found = true
			deleted = env.Name == deletedName
			p.seq = e.Seq
			p.version = env.Version
			p.state = nil
			p.phase, p.uncertain = env.To, env.Newer != nil
			if p.head.Snapshot != e.Seq {
				p.head = record.Head{Created: p.head.Created, Phase: env.To, Version: env.Version}
				p.head.FollowTime(env)
			}
			return engine.Stop
		case countsAsLaterMove(env):
			p.later++
		}
		return nil
	})
	if err != nil {
		return p, err
	}
	if !found && damage != nil { // The corrupt snapshot may belong to that version.
		return p, damage
	}
	if found { // the first record after it was the migration's
		migrated = max(1, migrated)
	}
	unread := h.Base // The records up to here were not counted.
	if !k.strategy.keepsEvents() {
		unread = head.Seq // An earlier strategy may have left records after the base.
	}
	p.uncertain = p.uncertain || (unread > p.seq && h.Active() != p.head.Active())
	if unread > p.seq {
		p.later += max(0, int(unread-p.seq)-migrated)
	}
	if deleted {
		p.state = nil
	} else if found && p.state == nil {
		t, err := db.storedState(ctx, k, id, p.seq)
		if err == nil && t.Version > version { // Up to 0.2.0, Rebuild left such a snapshot on an older record.
			t, _, err = db.storedStateFrom(ctx, k, id, t.Seq-1, p.seq)
		}
		if err != nil {
			return p, err
		}
		p.state = encodedStateTail(t)
	}
	return p, nil
}

// countsAsLaterMove reports whether a record of a newer version is a move, or brings back the moves
// that a canceled rollback had taken.
func countsAsLaterMove(env *record.Envelope) bool {
	isMove := env.Reason != reasonMigrated && env.Name != markedName && env.Name != deletedName
	return isMove || reinstates(env)
}

// olderPhase returns the older version's name for the phase of up, a state that is about to be
// rolled back. Only the older build can compute that name, so olderPhase looks at the last state
// that the older version stored for the machine. If this build puts that state and up in the same
// phase, it returns the name that was stored then. Otherwise it returns "". See [maintained.Correct].
func (m *migrator) olderPhase(ctx context.Context, u *upcaster, old *olderPoint, up any) string {
	if m.opt.Restore {
		return old.phase
	}
	k := m.kind
	if !k.upcasts(old.version) {
		return ""
	}
	last, err := m.db.lastOfVersion(ctx, k, u.id, old.version)
	if err != nil || last.state == nil || last.version != old.version {
		return ""
	}
	// An earlier rollback may have stored the name of yet another version.
	env, pos, err := m.db.logOf(k, u.id).Record(ctx, last.seq)
	if err != nil {
		return ""
	}
	onlyMigrationSnapshot := pos == 0 && last.byMigration
	if env.Reason == reasonMigrated || onlyMigrationSnapshot {
		return ""
	}
	then := replay{kind: k, id: u.id}
	if then.start(&record.Snapshot{Seq: last.seq, Version: last.version, State: last.state}) != nil {
		return ""
	}
	before, err1 := k.phaseOf(k.value(then.st))
	now, err2 := k.phaseOf(k.value(up))
	if err1 != nil || err2 != nil || before != now {
		return ""
	}
	return last.phase
}

// A conversion is a state in the form of an older version.
type conversion struct {
	old  []byte   // as the older version loads it
	st   any      // as the kind's version reads old
	lost []string // the fields whose values it lacks although no Down has dropped them
}

// rollBack converts the encoded state now for an older version to load.
func (u *upcaster) rollBack(seq uint64, to Version, now []byte) (c conversion, err error) {
	if c.old, err = u.downcast(seq, to, now); err == nil {
		c.old, c.lost, err = u.kind.omitAdded(to, c.old)
	}
	if err == nil {
		_, c.st, err = u.live(seq, to.pack(), c.old)
	}
	if err == nil && len(c.lost) > 0 && u.kind.hasValues(c.st, now) {
		c.lost = nil // Only its type tells that an array or a value with its own encoding is zero.
	}
	return c, err
}

// downTo returns the oldest version that a Down function produces on the way to version to, or the
// kind's version if only events are migrated.
func (k *kind) downTo(to Version) Version {
	path, _ := k.path(to) // checkTarget has reported an error.
	if i := slices.IndexFunc(path, func(h *hop) bool { return h.state != nil }); i >= 0 {
		return path[i].from
	}
	return k.version
}

// omitAdded completes the result of downcast if no Down leads to the major version of to. It keeps
// the fields that this version is known to have, and names the others that had a value.
func (k *kind) omitAdded(to Version, b []byte) (_ []byte, lost []string, err error) {
	reached := k.downTo(to)
	if reached.Major == to.Major {
		return b, nil, nil
	}
	older := k.stateShapes(to, to.Major)
	if len(older) == 0 { // The database has skipped that release.
		older = k.stateShapes(Version{Major: to.Major}, to.Major)
	}
	if len(older) == 0 {
		return b, nil, nil
	}
	newer := k.stateShapes(Version{Major: to.Major + 1}, reached.Major) // They know the former names.
	if reached == k.version || len(newer) == 0 {
		newer = slices.Insert(newer, 0, kindnote.ShapeOf(k.state))
	}
	return codec.NarrowToAny(b, newer, older)
}

// stateShapes returns the shapes of the state that the versions from least to the end of a major
// version have recorded, the latest first.
func (k *kind) stateShapes(least Version, major uint16) (shapes []string) {
	covers := func(v uint64) bool { return v >= least.pack() && unpackVersion(v).Major <= major }
	for _, s := range slices.Backward(k.fields.Stored) {
		if s.Event == "" && slices.ContainsFunc(s.Versions, covers) {
			shapes = append(shapes, s.Text)
		}
	}
	return shapes
}

// checkLoss adds the fields that a machine loses to the report, and fails unless that is accepted.
func (m *migrator) checkLoss(id string, lost []string) error {
	if len(lost) == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rep.Lost = slices.Compact(slices.Sorted(slices.Values(append(m.rep.Lost, lost...))))
	if m.opt.AcceptLoss {
		return nil
	}
	return fmt.Errorf("%s %q would lose %s", m.kind.name, id, strings.Join(lost, ", "))
}

// refusal returns the error of a rollback whose trial has failed for some machines.
func (m *migrator) refusal() error {
	if len(m.rep.Lost) > 0 && !m.opt.AcceptLoss {
		return fmt.Errorf("nothing was changed: the rollback would lose the values of %s, which version %s lacks: add a migration of the state with a Down, or accept the loss with -accept-loss (MigrateOptions.AcceptLoss)", strings.Join(m.rep.Lost, ", "), m.opt.To)
	}
	return fmt.Errorf("nothing was changed: %w", m.remainingError(int64(m.rep.Machines)))
}

// warnOfExtraField logs the first result of Down that fits none of the shapes that the older major
// version has recorded. That is not an error, because the older release may list the field in
// Kind.Without, or be a minor version that this database has skipped. The command rollback lists
// all such fields for the operator instead, whose consent then covers them.
func (m *migrator) warnOfExtraField(id string, state []byte) {
	if m.warned.Load() {
		return
	}
	dryRunToOlderMajor := m.opt.DryRun && m.opt.To.Major != m.kind.version.Major
	if m.previous != nil && !dryRunToOlderMajor {
		return
	}
	var extra []string
	for _, shape := range m.kind.stateShapes(Version{Major: m.opt.To.Major}, m.opt.To.Major) {
		known, err := codec.Narrow(state, shape, shape)
		if err != nil {
			return
		}
		dropped := differences(state, known)
		if len(dropped) == 0 {
			return
		}
		extra = nil
		for _, line := range dropped {
			path, _, _ := strings.Cut(line, ": ") // The values may be secret.
			extra = append(extra, path)
		}
	}
	if m.previous != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, path := range extra[:min(len(extra), max(0, maxDifferences-len(m.passed)))] {
			m.passed = appendNew(m.passed, path)
		}
	} else if extra != nil && !m.warned.Swap(true) {
		m.db.log.Warn("the result of Down has a field that the older version has never stored, so the older release may fail to load it: cancel the rollback and correct Down",
			"kind", m.kind.name, "id", id, "field", extra[0])
	}
}

// appendNew appends name to names, unless it is already there.
func appendNew(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, strings.Clone(name))
}
