package migration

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
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// tryAll is the dry run that precedes a rollback. It returns an error if any machine fails.
func (m *Migrator) tryAll(ctx context.Context) error {
	_ = m.DB.FlushUnchecked(ctx) // A write that fails is reported to its own caller.
	asked := m.Options
	m.Options.DryRun, m.Options.Progress = true, nil
	err := m.sweep(ctx)
	m.Options, m.rep.Migrated = asked, 0
	if err == nil && len(m.rep.Failed) > 0 {
		err = m.refusal()
	}
	if err == nil || !m.Options.Restore {
		m.rep.Changes = nil
	}
	return err
}

// rollBack migrates all machines back to version To, and keeps them there. If that fails, an earlier
// rollback continues. If there is none, this one is canceled.
func (m *Migrator) rollBack(ctx context.Context) (err error) {
	db, k := m.DB, m.Kind
	if err := m.tryAll(ctx); err != nil {
		return err
	}
	begun := &kindnote.Rollback{From: k.PackedVersion, To: savepoint.PackVersion(m.Options.To), Time: core.Micros(db.Options.Now()), Restore: m.Options.Restore, AcceptLoss: m.Options.AcceptLoss}
	if m.Options.To != k.Version { // The note tells releases apart by their versions.
		if begun, err = kindnote.BeginRollback(ctx, db.Engine, db.Notes, k.StoredName, k.KeyOf(""), *begun); err != nil {
			return err
		}
	}
	path, _ := k.Path(m.Options.To) // checkTarget has reported an error.
	r := &rollback{to: m.Options.To, storedNote: begun, acceptLoss: m.Options.AcceptLoss, restore: m.Options.Restore, previous: m.previous != nil,
		noDown: m.Options.Restore || !hasDown(path)}
	m.back, m.before = r, setRollback(db, k, r)
	defer func() {
		if err != nil {
			err = errors.Join(err, m.abandon(ctx))
		}
	}()
	// A draft reads k.rollback while it holds its machine's lock, so this waits for all that have
	// missed r. A write that fails is reported to its own caller, and leaves nothing to roll back.
	_ = db.FlushUnchecked(ctx)
	unread, err := db.Projections.Absent(ctx)
	if err == nil {
		err = m.sweep(ctx)
	}
	if err == nil {
		err = m.checkOlderProgram(ctx)
	}
	if err != nil {
		return err
	}
	m.rep.Behind = append(unread, db.Projections.CatchUp(ctx)...)
	db.Log.Info("a kind was rolled back: start the older release, or migrate to the current version to cancel the rollback", "kind", k.Name, "to", r.to)
	return nil
}

// abandon ends the rollback that the call has begun. If it has replaced another, that one continues.
func (m *Migrator) abandon(ctx context.Context) error {
	switch k := m.Kind; {
	case rollbackOf(k) != m.back:
	case m.before != nil && !m.before.canceling, m.Options.To == k.Version:
		setRollback(m.DB, k, m.before)
	default:
		return m.cancelRollback(context.WithoutCancel(ctx), m.back.storedNote)
	}
	return nil
}

// cause returns the start of Meta.Cause for the rollback's records.
func cause(r *rollback, k *core.Kind) string {
	cause := fmt.Sprintf(record.CauseMigrated, k.Version, r.to)
	if r.previous {
		cause += record.CauseForPrevious
	}
	return cause
}

// hasDown reports whether every state migration on a path has a Down function.
func hasDown(path []*upcast.Hop) bool {
	return !slices.ContainsFunc(path, func(h *upcast.Hop) bool { return h.State != nil && h.State.Down == nil })
}

// migrateBack rolls a draft's machine back to the older version m.opt.To. It adds a record with the
// state in that version's form.
func (m *Migrator) migrateBack(ctx context.Context, d *core.Draft) (*savepoint.MachineChange, error) {
	k, to := m.Kind, m.Options.To
	u := &core.Upcaster{Kind: k, ID: d.Machine.ID}
	now, err := k.Encode(d.Value())
	if err != nil {
		return nil, err
	}
	if err := d.Machine.AwaitQueued(ctx); err != nil { // Restore reads the engine
		return nil, err
	}
	c := &savepoint.MachineChange{ID: u.ID, Seq: d.Seq, From: k.Version, To: to}
	old, err := m.olderState(ctx, u, c, &d.Head, now)
	if err != nil {
		return c, err
	}
	if c.Deleted {
		d.SetOptions(m.writeOptions(fmt.Sprintf("back to version %s, which has no state of it", to)))
		return c, m.removeCreated(ctx, d, now)
	}
	up, st, err := u.Live(d.Seq, old.version, old.state)
	if err != nil {
		return nil, err
	}
	newer := newerState(d, m.back, now, st, c.TakenBack > 0)
	if newer != nil && newer.TakenBack == 0 {
		up, st = now, d.Machine.Live
	}
	cause := cause(m.back, k)
	if m.Options.Restore {
		cause += record.CauseRestored + strconv.FormatUint(c.Restored, 10)
	}
	d.SetOptions(m.writeOptions(cause))
	d.BeginOlder(m.olderPhase(ctx, u, &old, st))
	deleted := d.Head.Deleted
	env := d.Envelope(record.Replaced)
	env.Version = old.version
	env.Reason = record.Migrated
	env.Payload = old.state
	env.Newer = newer
	if c.TakenBack > 0 { // Kind.Resume cannot change the state of an older version.
		env.Postponed = timers.RestartPostponement(d, &core.RebuiltState{Seq: old.seq, Head: old.head, State: st})
	}
	if err := d.AddState(&env, st, up, false); err != nil {
		return nil, err
	}
	if k.Strategy != savepoint.EventSourced {
		d.StateSnapshot(old.version, old.state, record.Migrated, nil)
	}
	if deleted { // The older state has brought it back to life.
		if err := d.Tombstone(old.version, newer); err != nil {
			return nil, err
		}
		if !savepoint.KeepsEvents(k.Strategy) {
			d.StateSnapshot(old.version, old.state, record.Migrated, nil)
		}
	}
	if !m.Options.Restore {
		return nil, nil
	}
	return c, nil
}

// removeCreated deletes a machine that a rollback cannot keep because a newer version created it.
// It first stores a tagged snapshot, because no snapshot of another version follows.
func (m *Migrator) removeCreated(ctx context.Context, d *core.Draft, now []byte) error {
	newer := newerState(d, m.back, now, d.Machine.Live, true)
	err := d.Migrate()
	if err == nil {
		err = d.ReplaceSnapshot(ctx, record.SnapshotBeforeRollback, []string{record.TagRollback})
	}
	if err != nil {
		return err
	}
	return d.Tombstone(m.Kind.PackedVersion, newer)
}

// newerState returns what a record of rollback r keeps of the encoded state now, or nil if Up
// reproduces that state. up is the result of Up, and takesBack means that r discards moves. In a
// game of package keep, Up cannot reproduce the IDs of the objects.
func newerState(d *core.Draft, r *rollback, now []byte, up any, takesBack bool) *record.Newer {
	k := d.Machine.Kind
	if takenBackBy(d, r.storedNote) { // This is a further rollback.
		return d.Newer
	}
	n := &record.Newer{Version: k.PackedVersion, State: k.WithoutOrigin(now), Differs: takesBack || !k.HasValues(up, now)}
	if d.Head.Deleted {
		return nil
	}
	needed := n.Differs || (k.Patched != nil && k.Upcasts(savepoint.PackVersion(r.to)))
	if !needed {
		return nil
	}
	if r.restore && n.Differs {
		n.TakenBack = r.storedNote.ID()
		n.Seq = d.Seq
		n.Active = d.Head.Active()
		n.Timing = d.Head.Timing
	}
	return n
}

// olderState returns the machine's state in the form of the older version m.opt.To. The argument
// now is the encoded current state. Normally olderState converts it with the Down migrations.
//
// With the option Restore, olderState instead returns the stored state that lastOfVersion finds. It
// then sets c.Restored to the seq of that state, or sets c.Deleted if there is no such state.
func (m *Migrator) olderState(ctx context.Context, u *core.Upcaster, c *savepoint.MachineChange, h *record.Head, now []byte) (p olderPoint, err error) {
	if !m.Options.Restore {
		converted, err := RollBack(u, c.Seq, m.Options.To, now)
		if err != nil {
			return p, err
		}
		m.warnOfExtraField(u.ID, converted.old)
		if !h.Deleted {
			err = m.checkLoss(u.ID, converted.lost)
		}
		return olderPoint{version: savepoint.PackVersion(m.Options.To), state: converted.old}, err
	}
	if p, err = lastOfVersion(ctx, m.DB, m.Kind, u.ID, savepoint.PackVersion(m.Options.To)); err != nil {
		return p, err
	}
	if p.version == 0 && !m.createdByNewer(h) {
		return p, fmt.Errorf("%w: %s %q may be from before the upgrade, but no state of version %s is kept: roll back with a Down instead of Restore, or delete the machine first%s", savepoint.ErrCompacted, m.Kind.Name, u.ID, m.Options.To, history.UnarchiveAdvice(ctx, m.DB.LogOf(m.Kind, u.ID), h.Base))
	}
	if p.later == 0 && p.state != nil && p.uncertain && !h.Deleted {
		_, st, err := u.Live(c.Seq, p.version, p.state)
		if err != nil {
			return p, err
		}
		if !m.Kind.HasValues(st, now) {
			p.later = 1
		}
	}
	c.Restored = p.seq
	c.TakenBack = p.later
	c.Deleted = p.state == nil
	why := fmt.Errorf("the records were written by version %s", m.Kind.Version)
	if c.Deleted {
		why = fmt.Errorf("no state of version %s is kept, so the machine would be deleted", m.Options.To)
	}
	if (p.later > 0 || c.Deleted) && !m.Options.TakeBack {
		err = &savepoint.LossError{Kind: m.Kind.Name, ID: u.ID, From: p.seq + 1, To: c.Seq, Records: p.later, Why: why}
	}
	return p, err
}

// olderStateKept is how long retention keeps a machine's state from before a migration, at least.
const olderStateKept = 24 * time.Hour

// createdByNewer reports whether a machine that has no state of version To or an older one is known
// never to have had one.
func (m *Migrator) createdByNewer(h *record.Head) bool {
	return h.Base == 0 || len(stateShapes(m.Kind, savepoint.Version{}, m.Options.To.Major)) == 0 ||
		m.DB.Options.Now().Sub(core.TimeOf(h.Created)) < olderStateKept || m.releases.NewerRanAt(savepoint.PackVersion(m.Options.To), h.Created)
}

// tryBack is the dry run of migrateBack. It works on a copy of the state.
func (m *Migrator) tryBack(ctx context.Context, u *core.Upcaster, r *core.RebuiltState) (*savepoint.MachineChange, error) {
	k, to := m.Kind, m.Options.To
	now, err := k.Encode(k.Value(r.State))
	if err != nil {
		return nil, err
	}
	c := &savepoint.MachineChange{ID: u.ID, Seq: r.Seq, From: k.Version, To: to}
	old, err := m.olderState(ctx, u, c, &r.Head, now)
	if err != nil {
		return c, err
	}
	if c.Deleted {
		return c, m.checkSize(u.ID, 0, 3*len(now)) // See removeCreated.
	}
	up, st, err := u.Live(r.Seq, old.version, old.state)
	if err != nil {
		return c, err
	}
	newer := 0 // See newerState.
	lossy := !r.Head.Deleted && !k.HasValues(st, now)
	differs := lossy || c.TakenBack > 0
	if differs || (k.Patched != nil && k.Upcasts(old.version)) {
		newer = len(k.WithoutOrigin(now))
		if lossy {
			m.lossy.Add(1)
		}
	}
	if err := m.checkSize(u.ID, len(old.state)+newer, 0); err != nil {
		return c, err
	}
	if m.Options.Restore { // Show what the players lose, in the current version's form.
		old.state = up
	}
	c.Differences = compare.Documents(k.WithoutOrigin(now), old.state)
	if !r.Head.Deleted {
		err = m.validate(u, r.Seq, old.version, up)
	}
	return c, err
}

// checkSize returns an error if the engine would reject the write that rolls a machine back. states
// is the size of the states in its record, and more the size of any others.
func (m *Migrator) checkSize(id string, states, more int) error {
	if savepoint.KeepsEvents(m.Kind.Strategy) && m.Kind.Strategy != savepoint.EventSourced { // There is a snapshot too.
		states *= 2
	}
	if size, most := states+more+core.WriteOverhead, m.DB.Engine.Limits().MaxStep; most > 0 && size > most {
		return fmt.Errorf("%w: rolling %s %q back needs a write of about %d bytes, but the engine's limit is %d: raise that limit, or delete the machine", savepoint.ErrTooLarge, m.Kind.Name, id, size, most)
	}
	return nil
}

// checkOlderProgram returns an error if machines of newer versions remain, which would prevent a
// build with version To from registering the kind.
func (m *Migrator) checkOlderProgram(ctx context.Context) error {
	to := m.Options.To
	if m.readsAnyway() {
		if n := len(m.rep.Failed); n > 0 {
			return m.remainingError(int64(n))
		}
		return nil
	}
	counts, err := engine.Versions(ctx, m.DB.Engine, m.Kind.Number, savepoint.PackVersion(to))
	if err != nil {
		return err
	}
	left := int64(0)
	for v, n := range counts {
		if v > savepoint.PackVersion(to) {
			left += n
		}
	}
	if left == 0 {
		return nil
	}
	return m.remainingError(left)
}

// remainingError returns the error of a rollback that has left some machines in newer versions.
func (m *Migrator) remainingError(left int64) error {
	why := "another process or another Migrate call has written to them: stop it, and migrate again"
	if failed := m.rep.Failed; len(failed) > 0 {
		why = fmt.Sprintf("fix the failures that the report lists, and migrate again; the first is: %v", failed[0])
	}
	if m.previous != nil && len(m.rep.Failed) > 0 {
		return fmt.Errorf("%s cannot be rolled back: repair or delete what the error names, and repeat the command: %w", plural.Count(len(m.rep.Failed), "machine"), m.rep.Failed[0])
	}
	return fmt.Errorf("%s still %s a version newer than %s; %s", plural.Count(left, "machine"), plural.Pick(left, "has", "have"), m.Options.To, why)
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
func lastOfVersion(ctx context.Context, db *core.DB, k *core.Kind, id string, version uint64) (p olderPoint, err error) {
	log := db.LogOf(k, id)
	var damage error
	var found, deleted bool // deleted: at that point
	migrated := 0           // how many snapshots of migrations are after the one found
	head, h, err := log.Read(ctx, log.All().Backward(true), func(e *machinelog.Entry) error {
		switch snap, env := e.Snapshot, e.Record; {
		case found && e.IsSnapshot:
		case found && e.Seq <= p.seq:
			return engine.Stop
		case e.Err != nil:
			damage = log.Lost(e)
			if !e.IsSnapshot {
				p.later += int(e.Last - e.Seq + 1)
			}
		case e.IsSnapshot && snap.Version <= version:
			found = true
			deleted = snap.Deleted
			p.seq = e.Seq
			p.version = snap.Version
			p.state = bytes.Clone(snap.State)
			p.head, p.uncertain = core.HeadOf(snap), snap.Newer != nil || snap.OwnReason() == record.Migrated
			p.phase, p.byMigration = snap.Phase, snap.OwnReason() == record.Migrated || snap.OwnReason() == record.SnapshotBeforeMigration
		case e.IsSnapshot:
			if snap.OwnReason() == record.Migrated {
				migrated++
			}
		case env.Version <= version:
			found = true
			deleted = env.Name == record.Deleted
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
	if !savepoint.KeepsEvents(k.Strategy) {
		unread = head.Seq // An earlier strategy may have left records after the base.
	}
	p.uncertain = p.uncertain || (unread > p.seq && h.Active() != p.head.Active())
	if unread > p.seq {
		p.later += max(0, int(unread-p.seq)-migrated)
	}
	if deleted {
		p.state = nil
	} else if found && p.state == nil {
		t, err := db.StoredState(ctx, k, id, p.seq)
		if err == nil && t.Version > version { // Up to 0.2.0, Rebuild left such a snapshot on an older record.
			t, _, err = db.StoredStateFrom(ctx, k, id, t.Seq-1, p.seq)
		}
		if err != nil {
			return p, err
		}
		p.state = core.EncodedStateTail(t)
	}
	return p, nil
}

// countsAsLaterMove reports whether a record of a newer version is a move, or brings back the moves
// that a canceled rollback had taken.
func countsAsLaterMove(env *record.Envelope) bool {
	isMove := env.Reason != record.Migrated && env.Name != record.Marked && env.Name != record.Deleted
	return isMove || core.Reinstates(env)
}

// olderPhase returns the older version's name for the phase of up, a state that is about to be
// rolled back. Only the older build can compute that name, so olderPhase looks at the last state
// that the older version stored for the machine. If this build puts that state and up in the same
// phase, it returns the name that was stored then. Otherwise it returns "". See [maintained.Correct].
func (m *Migrator) olderPhase(ctx context.Context, u *core.Upcaster, old *olderPoint, up any) string {
	if m.Options.Restore {
		return old.phase
	}
	k := m.Kind
	if !k.Upcasts(old.version) {
		return ""
	}
	last, err := lastOfVersion(ctx, m.DB, k, u.ID, old.version)
	if err != nil || last.state == nil || last.version != old.version {
		return ""
	}
	// An earlier rollback may have stored the name of yet another version.
	env, pos, err := m.DB.LogOf(k, u.ID).Record(ctx, last.seq)
	if err != nil {
		return ""
	}
	onlyMigrationSnapshot := pos == 0 && last.byMigration
	if env.Reason == record.Migrated || onlyMigrationSnapshot {
		return ""
	}
	then := k.Replay(u.ID)
	if then.Start(&record.Snapshot{Seq: last.seq, Version: last.version, State: last.state}) != nil {
		return ""
	}
	before, err1 := k.PhaseOf(k.Value(then.State))
	now, err2 := k.PhaseOf(k.Value(up))
	if err1 != nil || err2 != nil || before != now {
		return ""
	}
	return last.phase
}

// A Conversion is a state in the form of an older version.
type Conversion struct {
	old   []byte   // as the older version loads it
	State any      // as the kind's version reads old
	lost  []string // the fields whose values it lacks although no Down has dropped them
}

// RollBack converts the encoded state now for an older version to load.
func RollBack(u *core.Upcaster, seq uint64, to savepoint.Version, now []byte) (c Conversion, err error) {
	if c.old, err = u.Downcast(seq, to, now); err == nil {
		c.old, c.lost, err = omitAdded(u.Kind, to, c.old)
	}
	if err == nil {
		_, c.State, err = u.Live(seq, savepoint.PackVersion(to), c.old)
	}
	if err == nil && len(c.lost) > 0 && u.Kind.HasValues(c.State, now) {
		c.lost = nil // Only its type tells that an array or a value with its own encoding is zero.
	}
	return c, err
}

// downTo returns the oldest version that a Down function produces on the way to version to, or the
// kind's version if only events are migrated.
func downTo(k *core.Kind, to savepoint.Version) savepoint.Version {
	path, _ := k.Path(to) // checkTarget has reported an error.
	if i := slices.IndexFunc(path, func(h *upcast.Hop) bool { return h.State != nil }); i >= 0 {
		return path[i].From
	}
	return k.Version
}

// omitAdded completes the result of downcast if no Down leads to the major version of to. It keeps
// the fields that this version is known to have, and names the others that had a value.
func omitAdded(k *core.Kind, to savepoint.Version, b []byte) (_ []byte, lost []string, err error) {
	reached := downTo(k, to)
	if reached.Major == to.Major {
		return b, nil, nil
	}
	older := stateShapes(k, to, to.Major)
	if len(older) == 0 { // The database has skipped that release.
		older = stateShapes(k, savepoint.Version{Major: to.Major}, to.Major)
	}
	if len(older) == 0 {
		return b, nil, nil
	}
	newer := stateShapes(k, savepoint.Version{Major: to.Major + 1}, reached.Major) // They know the former names.
	if reached == k.Version || len(newer) == 0 {
		newer = slices.Insert(newer, 0, kindnote.ShapeOf(k.StateType))
	}
	return codec.NarrowToAny(b, newer, older)
}

// stateShapes returns the shapes of the state that the versions from least to the end of a major
// version have recorded, the latest first.
func stateShapes(k *core.Kind, least savepoint.Version, major uint16) (shapes []string) {
	covers := func(v uint64) bool {
		return v >= savepoint.PackVersion(least) && savepoint.UnpackVersion(v).Major <= major
	}
	for _, s := range slices.Backward(k.Fields.Stored) {
		if s.Event == "" && slices.ContainsFunc(s.Versions, covers) {
			shapes = append(shapes, s.Text)
		}
	}
	return shapes
}

// checkLoss adds the fields that a machine loses to the report, and fails unless that is accepted.
func (m *Migrator) checkLoss(id string, lost []string) error {
	if len(lost) == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rep.Lost = slices.Compact(slices.Sorted(slices.Values(append(m.rep.Lost, lost...))))
	if m.Options.AcceptLoss {
		return nil
	}
	return fmt.Errorf("%s %q would lose %s", m.Kind.Name, id, strings.Join(lost, ", "))
}

// refusal returns the error of a rollback whose trial has failed for some machines.
func (m *Migrator) refusal() error {
	if len(m.rep.Lost) > 0 && !m.Options.AcceptLoss {
		return fmt.Errorf("nothing was changed: the rollback would lose the values of %s, which version %s lacks: add a migration of the state with a Down, or accept the loss with -accept-loss (MigrateOptions.AcceptLoss)", strings.Join(m.rep.Lost, ", "), m.Options.To)
	}
	return fmt.Errorf("nothing was changed: %w", m.remainingError(int64(m.rep.Machines)))
}

// warnOfExtraField logs the first result of Down that fits none of the shapes that the older major
// version has recorded. That is not an error, because the older release may list the field in
// Kind.Without, or be a minor version that this database has skipped. The command rollback lists
// all such fields for the operator instead, whose consent then covers them.
func (m *Migrator) warnOfExtraField(id string, state []byte) {
	if m.warned.Load() {
		return
	}
	dryRunToOlderMajor := m.Options.DryRun && m.Options.To.Major != m.Kind.Version.Major
	if m.previous != nil && !dryRunToOlderMajor {
		return
	}
	var extra []string
	for _, shape := range stateShapes(m.Kind, savepoint.Version{Major: m.Options.To.Major}, m.Options.To.Major) {
		known, err := codec.Narrow(state, shape, shape)
		if err != nil {
			return
		}
		dropped := compare.Documents(state, known)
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
		for _, path := range extra[:min(len(extra), max(0, compare.MaxDifferences-len(m.passed)))] {
			m.passed = AppendNew(m.passed, path)
		}
	} else if extra != nil && !m.warned.Swap(true) {
		m.DB.Log.Warn("the result of Down has a field that the older version has never stored, so the older release may fail to load it: cancel the rollback and correct Down",
			"kind", m.Kind.Name, "id", id, "field", extra[0])
	}
}

// AppendNew appends name to names, unless it is already there.
func AppendNew(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, strings.Clone(name))
}
