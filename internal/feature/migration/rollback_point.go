package migration

import (
	"bytes"
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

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
	// uncertain means that the next record need not have been a plain upgrade. Either a rollback
	// has kept a newer state, or the record is gone and may have been a recovery without an upgrade
	// of its own, as for a machine that could not be loaded.
	uncertain bool
}

// lastOfVersion returns the latest state that a machine had under the given version or an older
// one. That is the state after the last record that such a version wrote, or else the latest
// snapshot that such a version stored. It reads the records up to seq to, so p.later is complete
// only if that is engine.All.
func lastOfVersion(ctx context.Context, db *core.DB, k *core.Kind, id string, version, to uint64) (p olderPoint, err error) {
	err = db.LogOf(k, id).RetryPruned(ctx, func() (err error) {
		p, err = searchVersion(ctx, db, k, id, version, to)
		return err
	})
	return p, err
}

// searchVersion is one attempt of lastOfVersion.
func searchVersion(ctx context.Context, db *core.DB, k *core.Kind, id string, version, to uint64) (p olderPoint, err error) {
	log := db.LogOf(k, id)
	want := log.All()
	if savepoint.KeepsEvents(k.Strategy) {
		want = want.AndRecords(to)
	}
	var damage error
	var found, deleted bool // deleted: at that point
	migrated := 0           // how many snapshots of migrations are after the one found
	head, h, err := log.Read(ctx, want.Backward(true), func(e *machinelog.Entry) error {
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
			p.head = core.HeadAtSnapshot(snap)
			p.uncertain = snap.Newer != nil || snap.OwnReason() == record.Migrated
			p.phase = snap.Phase
			p.byMigration = snap.OwnReason() == record.Migrated || snap.OwnReason() == record.SnapshotBeforeMigration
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
			p.phase = env.To
			p.uncertain = env.Newer != nil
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
		t, err := storedStateUpTo(ctx, db, k, id, p.seq, version)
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
// phase, it returns the name that was stored then. Otherwise it returns "". See
// verification.Machines.Correct.
func (m *Migrator) olderPhase(ctx context.Context, u *core.Upcaster, old *olderPoint, up any) string {
	if m.Options.Restore {
		return old.phase
	}
	k := m.Kind
	if !k.Upcasts(old.version) {
		return ""
	}
	end, err := endOfVersion(ctx, m.DB.LogOf(k, u.ID), old.version)
	if err != nil {
		return ""
	}
	last, err := lastOfVersion(ctx, m.DB, k, u.ID, old.version, end)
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
	then := k.NewReplay(u.ID)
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

// endOfVersion returns a seq after which only newer versions have written, or engine.All. It relies
// on the snapshot of the older state that an upgrade keeps.
func endOfVersion(ctx context.Context, log core.StoredLog, version uint64) (uint64, error) {
	var older uint64 // the latest snapshot that may be of the version
	var newer uint64 // the snapshot after it
	err := log.RetryPruned(ctx, func() error {
		older, newer = 0, engine.All
		_, err := log.Walk(ctx, machinelog.Snapshots(engine.All).Backward(true), func(e *machinelog.Entry) error {
			if e.Err != nil || e.Snapshot.Version <= version {
				older = e.Seq
				return engine.Stop
			}
			newer = e.Seq
			return nil
		})
		return err
	})
	if err != nil {
		return 0, err
	}
	next, _, err := log.Record(ctx, older+1)
	if next.Version > version {
		return older, err
	}
	return newer, err
}
