package core

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file tells package keep whether a game has changed since a struct was loaded or saved.

// StampOf returns the stamp of a machine whose latest record is seq, and whose head is h.
func StampOf(seq uint64, h *record.Head) bridge.Stamp {
	return bridge.Stamp{
		Seq:     seq,
		Digest:  h.Digest,
		Life:    h.Life,
		Created: h.Created,
		Active:  h.Active(),
		Deleted: h.Deleted,
		Origins: h.Origins,
	}
}

// isLaterInSameLife reports whether a machine has gained records between the stamps then and now,
// without being deleted or created again.
func isLaterInSameLife(now, then bridge.Stamp) bool {
	return now.Seq > then.Seq && now.Life == then.Life && now.Created == then.Created
}

// AssignedBetween returns the paths in the records between two stamps. ok is false unless the log
// shows that only the command set and maintenance have written those records.
func (db *DB) AssignedBetween(ctx context.Context, k *Kind, id string, from, to bridge.Stamp) (paths []string, ok bool) {
	if !isLaterInSameLife(to, from) || !savepoint.KeepsEvents(k.Strategy) {
		return nil, false
	}
	digest := record.Digest(from.Digest)
	between := machinelog.Records(from.Seq, to.Seq)
	_, err := db.LogOf(k, id).Walk(ctx, between, func(e *machinelog.Entry) error {
		if e.Err != nil {
			return engine.Stop
		}
		assigned := e.Record.Assigned
		changedOtherwise := len(assigned) == 0 && mayChangeGame(e.Record)
		placeUnknown := slices.Contains(assigned, "") // A redaction has left an empty path.
		if changedOtherwise || placeUnknown {
			return engine.Stop
		}
		paths = append(paths, assigned...)
		digest = digest.Next(e.Bytes)
		return nil
	})
	return paths, err == nil && digest == to.Digest
}

// mayChangeGame reports whether a record is a move, or returns to an earlier state.
func mayChangeGame(r *record.Envelope) bool {
	_, restores := RestoredSeq(r)
	isMove := !r.IsMaintenance() && r.IsActivity()
	return isMove || restores
}

// keepWrite implements [bridge.KeepWrite].
type keepWrite struct{ *Borrowed }

// ForKeep marks the write as one that package keep makes itself, and returns its
// [bridge.KeepWrite].
func (b *Borrowed) ForKeep() keepWrite {
	b.Draft.byKeep = true
	return keepWrite{b}
}

func (w keepWrite) Stamp() bridge.Stamp { return StampOf(w.Draft.Seq, &w.Draft.Head) }

func (w keepWrite) LeavesNewerPhase(from, to string) bool {
	return w.Draft.Machine.Kind.leavesNewerPhase(from, to)
}

func (w keepWrite) TagNewGame() {
	if o := *w.Draft.Options; !slices.Contains(o.Tags, record.TagNewGame) {
		o.Tags = append(slices.Clip(o.Tags), record.TagNewGame)
		w.Draft.Options = &o
	}
}

func (w keepWrite) OriginsOf(id string) (record.Origins, error) {
	db := w.Draft.DB
	k := w.Draft.Machine.Kind
	stored, h, err := db.LogOf(k, id).ReadHead(w.Ctx)
	if errors.Is(err, savepoint.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return db.OriginsOf(w.Ctx, k, id, stored.Seq, h)
}

func (w keepWrite) OnlyMaintainedSince(then bridge.Stamp) (bool, error) {
	return w.Draft.OnlyMaintainedSince(w.Ctx, then)
}

// OnlyMaintainedSince reports whether the machine has had no move since it had the stamp then, and
// has not been returned to an earlier state. It returns ErrCompacted if those records are gone.
func (d *Draft) OnlyMaintainedSince(ctx context.Context, then bridge.Stamp) (bool, error) {
	m := d.Machine
	now := StampOf(m.Seq, &m.Head)
	if !isLaterInSameLife(now, then) {
		return now == then, nil
	}
	if !savepoint.KeepsEvents(m.Kind.Strategy) {
		// Only the time of the last activity tells, if the clock has moved.
		if now.Active != then.Active {
			return false, nil
		}
		lastWasMaintenance := m.Head.Updated != now.Active
		return lastWasMaintenance || m.Kind.Upcasts(m.Head.Version), nil
	}
	if then.Seq < m.Head.Base {
		return false, savepoint.ErrCompacted
	}
	if err := m.AwaitQueued(ctx); err != nil {
		return false, err
	}
	if m.failed.Load() {
		return false, errEarlierFailed
	}
	digest := record.Digest(then.Digest) // It also reveals a redaction of earlier records.
	since := machinelog.Records(then.Seq, now.Seq)
	_, err := d.DB.LogOf(m.Kind, m.ID).Walk(ctx, since, func(e *machinelog.Entry) error {
		if e.Err != nil || mayChangeGame(e.Record) {
			return engine.Stop
		}
		digest = digest.Next(e.Bytes)
		return nil
	})
	return digest == now.Digest, WrapEngineError(m.Kind, m.ID, err)
}

// TellKeepChanged tells package keep that something other than its own writes may have changed a
// locked machine. repair means that it was not maintenance or a deletion.
func (k *Kind) TellKeepChanged(id string, repair bool) {
	if k.Patched != nil && k.Patched.Changed != nil {
		k.Patched.Changed(id)
		if repair {
			k.Patched.Corrected(id)
		}
	}
}
