package core

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file tells package keep whether a game has changed since a struct was loaded or saved.

// StampOf returns the stamp of a machine whose latest record is seq, and whose head is h.
func StampOf(seq uint64, h *record.Head) exchange.Stamp {
	return exchange.Stamp{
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
func isLaterInSameLife(now, then exchange.Stamp) bool {
	return now.Seq > then.Seq && now.Life == then.Life && now.Created == then.Created
}

// AssignedBetween returns the paths in the records between two stamps. ok is false unless the log
// shows that only the command set and maintenance have written those records.
func (db *DB) AssignedBetween(ctx context.Context, k *Kind, id string, from, to exchange.Stamp) (paths []string, ok bool) {
	if !isLaterInSameLife(to, from) || !savepoint.KeepsEvents(k.Strategy) {
		return nil, false
	}
	ok, err := db.LogOf(k, id).allBetween(ctx, from, to, func(e *record.Envelope) bool {
		paths = append(paths, e.Assigned...)
		changedOtherwise := len(e.Assigned) == 0 && mayChangeGame(e)
		placeUnknown := slices.Contains(e.Assigned, "") // A redaction has left an empty path.
		return !changedOtherwise && !placeUnknown
	})
	return paths, err == nil && ok
}

// allBetween reports whether the log leads from one stamp to the other, and accept returns true for
// each record on the way. The digests also reveal a redaction of earlier records.
func (l StoredLog) allBetween(ctx context.Context, from, to exchange.Stamp, accept func(*record.Envelope) bool) (bool, error) {
	digest := record.Digest(from.Digest)
	_, err := l.Walk(ctx, machinelog.Records(from.Seq, to.Seq), func(e *machinelog.Entry) error {
		if e.Err != nil || !accept(e.Record) {
			return engine.Stop
		}
		digest = digest.Next(e.Bytes)
		return nil
	})
	return digest == to.Digest, WrapEngineError(l.Kind, l.ID, err)
}

// mayChangeGame reports whether a record is a move, or returns to an earlier state.
func mayChangeGame(r *record.Envelope) bool {
	_, restores := RestoredSeq(r)
	isMove := !r.IsMaintenance() && r.IsActivity()
	return isMove || restores
}

// keepWrite implements [exchange.KeepWrite].
type keepWrite struct{ *Borrowed }

// ForKeep marks the write as one that package keep makes itself, and returns its
// [exchange.KeepWrite].
func (b *Borrowed) ForKeep() keepWrite {
	b.Draft.byKeep = true
	return keepWrite{b}
}

func (w keepWrite) Stamp() exchange.Stamp { return StampOf(w.Draft.Seq, &w.Draft.Head) }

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

func (w keepWrite) OnlyMaintainedSince(then exchange.Stamp) (bool, error) {
	return w.Draft.DB.OnlyMaintainedSince(w.Ctx, w.Draft.Machine, then)
}

// OnlyMaintainedSince reports whether the machine has had no move since it had the stamp then, and
// has not been returned to an earlier state. It returns ErrCompacted if those records are gone.
func (db *DB) OnlyMaintainedSince(ctx context.Context, m *Machine, then exchange.Stamp) (bool, error) {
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
	return db.LogOf(m.Kind, m.ID).allBetween(ctx, then, now, func(e *record.Envelope) bool { return !mayChangeGame(e) })
}

// TellKeepChanged tells package keep that something other than its own writes may have changed a
// locked machine.
func (k *Kind) TellKeepChanged(id string) {
	if k.Patched != nil && k.Patched.Changed != nil {
		k.Patched.Changed(id)
	}
}
