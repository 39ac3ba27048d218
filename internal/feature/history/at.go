package history

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/report"
)

// ErrDeletedAtPoint means that a machine has no state at a point because it was deleted. It matches
// ErrDeleted.
var ErrDeletedAtPoint = fmt.Errorf("%w: the machine was deleted at or before the requested point", savepoint.ErrDeleted)

// ReadAt implements Store.At. It is like [At], but counts the read in the metrics, and names the
// machine and the point in its error.
func ReadAt(ctx context.Context, db *core.DB, a core.Address, p Point) (savepoint.Head, any, error) {
	start := time.Now()
	head, st, err := At(ctx, db, a.Kind, a.ID, p)
	db.Metrics.CountRead(core.OpAt, start, err)
	if err != nil {
		err = savepoint.Outwardf("%s %.60q at %s: %w", a.Kind.Name, a.ID, p, err)
	}
	return head, st, err
}

// At returns the head and the state of a machine at a point. The state is a *State[S] whose Head
// field is not set.
func At(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (savepoint.Head, any, error) {
	h, r, err := PlayedAt(ctx, db, k, id, p)
	if err != nil {
		return h, nil, err
	}
	return h, r.State, nil
}

// PlayedAt is like [At], but returns all that is known about the rebuilt state.
func PlayedAt(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (h savepoint.Head, r *core.RebuiltState, err error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return h, nil, err
	}
	if r, err = reachPlayed(ctx, db, k, id, p, CheckAndCorrect); err != nil {
		return h, nil, err
	}
	h = core.PublicHead(k, id, r.Seq, &r.Head)
	db.RecomputePhase(k, &h, &r.State)
	h.Pos = r.Pos
	if h.Pos == 0 && r.Seq > 0 { // A snapshot does not store its position.
		env, pos, err := db.LogOf(k, id).Record(ctx, r.Seq)
		if err != nil {
			return h, nil, err
		}
		// An import gives a snapshot the phase of its record, which a newer version may have named.
		h.Pos = pos
		if pos > 0 && env.Reason == record.Migrated && !h.Upcast && !h.Deleted {
			if phase, err := db.PhaseOfRebuilt(k, id, &r.State); err == nil {
				h.Phase = phase
			}
		}
	}
	if r.Head.Deleted {
		return h, nil, ErrDeletedAtPoint
	}
	return h, r, nil
}

// SnapshotState implements [bridge.Results.SnapshotState]: it returns the *State[S] in the snapshot
// at record seq, even if the machine was deleted there.
func SnapshotState(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64) (any, error) {
	r, err := Reach(ctx, db, k, id, Point{What: PointSnapshot, Seq: seq})
	if err != nil {
		return nil, err
	}
	h := core.PublicHead(k, id, r.Seq, &r.Head)
	k.SetHead(r.State, &h)
	return r.State, nil
}

// Reach rebuilds the state of a machine at a point. It is [RebuildAt] without a limit on the
// replay, and without the details of failed attempts.
func Reach(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point) (*core.RebuiltState, error) {
	state, _, _, err := RebuildAt(ctx, db, k, id, p, 0)
	return state, err
}

// RebuildAt returns the state of a machine at a point, and the other results of [core.DB.Rebuild].
func RebuildAt(
	ctx context.Context, db *core.DB, k *core.Kind, id string, p Point, limit int,
) (state, best *core.RebuiltState, tried []report.Attempt, err error) {
	if p.What == PointLatest { // The rebuild finds the latest record itself.
		state, best, tried, err = db.Rebuild(ctx, k, id, engine.All, limit)
	} else {
		err = core.RetryRewritten(ctx, func() (err error) {
			r := &pointReader{db: db, StoredLog: db.LogOf(k, id), point: p}
			state, best, tried, err = r.rebuild(ctx, limit)
			return r.Explain(ctx, r.version, err)
		})
	}
	if err == nil && state.Stored.Number == 0 {
		return nil, nil, nil, core.NotFoundError(core.NewMachine(k, id))
	}
	return state, best, tried, err
}

// rebuild finds the point and rebuilds the state there. It returns ErrRewritten if the log was
// rewritten between those two steps, for example by a compaction.
func (r *pointReader) rebuild(ctx context.Context, limit int) (state, best *core.RebuiltState, tried []report.Attempt, err error) {
	seq, err := r.resolve(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	state, best, tried, err = r.db.RebuildOnce(ctx, r.Kind, r.ID, seq, limit)
	if notKept := r.notKept(ctx, seq, err); notKept != nil {
		return nil, nil, nil, notKept
	}
	if err == nil && state.LogVersion() != r.version {
		return nil, nil, nil, core.ErrRewritten
	}
	return state, best, tried, err
}
