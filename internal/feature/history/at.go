package history

import (
	"context"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ErrDeletedAtPoint means that a machine has no state at a point because it was deleted. It matches
// ErrDeleted.
var ErrDeletedAtPoint = fmt.Errorf("%w: the machine was deleted at or before the requested point", savepoint.ErrDeleted)

// ReadAt implements Store.At. It is like [At], but counts the read in the metrics, and names the
// machine and the point in its error. The state is a *State[S] whose Head field is not set.
func ReadAt(ctx context.Context, db *core.DB, a core.Address, p Point) (savepoint.Head, any, error) {
	start := time.Now()
	head, s, err := At(ctx, db, a, p)
	db.Metrics.CountRead(core.OpAt, start, err)
	if err != nil {
		return head, nil, savepoint.Outwardf("%s %.60q at %s: %w", a.Kind.Name, a.ID, p, err)
	}
	return head, s.State, nil
}

// At returns the head and the state of a machine at a point.
func At(ctx context.Context, db *core.DB, a core.Address, p Point) (h savepoint.Head, _ *core.LoadedState, err error) {
	if _, err := db.AwaitDurable(ctx, a.Kind, a.ID); err != nil {
		return h, nil, err
	}
	s, err := db.ReadState(ctx, Query(db, a, p, AsCorrected).Show())
	if err == nil {
		h, err = publicHead(ctx, db, a, s.LoadedState)
	}
	if err == nil && s.Head.Deleted {
		err = ErrDeletedAtPoint
	}
	if err != nil {
		return h, nil, err
	}
	return h, s.LoadedState, nil
}

// publicHead returns the head that applications see with a past state.
func publicHead(ctx context.Context, db *core.DB, a core.Address, s *core.LoadedState) (savepoint.Head, error) {
	h := core.PublicHead(a.Kind, a.ID, s.Seq, &s.Head)
	db.RecomputePhase(a.Kind, &h, &s.State)
	h.Pos = s.Pos
	if h.Pos != 0 || s.Seq == 0 {
		return h, nil
	}
	env, pos, err := db.LogOf(a.Kind, a.ID).Record(ctx, s.Seq) // A snapshot does not store its position.
	if err != nil {
		return h, err
	}
	h.Pos = pos
	// An import gives a snapshot the phase of its record, which a newer version may have named.
	if pos > 0 && env.Reason == record.Migrated && !h.Upcast && !h.Deleted {
		if phase, err := db.PhaseOfLoaded(a.Kind, &s.State); err == nil {
			h.Phase = phase
		}
	}
	return h, nil
}

// SnapshotState implements bridge.DB.SnapshotState: it returns the *State[S] in the snapshot
// at record seq, even if the machine was deleted there.
func SnapshotState(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64) (any, error) {
	r, err := db.ReadState(ctx, Query(db, k.At(id), Point{What: PointSnapshot, Seq: seq}, AsReplayed).Show())
	if err != nil {
		return nil, err
	}
	h := core.PublicHead(k, id, r.Seq, &r.Head)
	k.SetHead(r.State, &h)
	return r.State, nil
}
