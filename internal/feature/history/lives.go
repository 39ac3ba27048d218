package history

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// LivesFrom implements bridge.DB.Lives: it returns the lives of a machine, starting with the
// one that record from belongs to.
func LivesFrom(ctx context.Context, db *core.DB, k *core.Kind, id string, from uint64) (lives exchange.Lives, err error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return lives, err
	}
	err = core.RetryRewritten(ctx, func() (err error) {
		lives, err = livesOf(ctx, db.LogOf(k, id), from)
		return err
	})
	return lives, err
}

// livesOf is one attempt of LivesFrom.
func livesOf(ctx context.Context, l core.StoredLog, from uint64) (exchange.Lives, error) {
	w := lifeWalk{kind: l.Kind}
	top, h, err := l.Read(ctx, machinelog.Records(max(from, 1)-1, engine.All), func(e *machinelog.Entry) error {
		w.follow(e)
		return nil
	})
	if err != nil {
		return exchange.Lives{}, l.Explain(ctx, core.LogVersion{}, err)
	}
	lives := exchange.Lives{Created: core.TimeOf(h.Created), Base: h.Base, All: append(w.ended, w.current)}
	if h.Base == 0 || from > h.Base {
		return lives, nil
	}

	// Some of the records have been compacted, so the walk starts again at the base.
	seen := core.LogVersionOf(&top, &h)
	base, err := l.Base(ctx, h.Base)
	if err != nil {
		return exchange.Lives{}, l.Explain(ctx, seen, err)
	}
	w = lifeWalk{kind: l.Kind}
	hidesLives := w.startAt(base) > 0 && from < h.Base
	oldest := top.Pos
	_, err = l.Walk(ctx, machinelog.Records(h.Base, top.Seq), func(e *machinelog.Entry) error {
		if e.Err == nil {
			oldest = min(oldest, e.Pos)
		}
		w.follow(e)
		return nil
	})
	if err != nil {
		return exchange.Lives{}, l.Explain(ctx, seen, core.WrapEngineError(l.Kind, l.ID, err))
	}
	lives.All = append(w.ended, w.current)
	if hidesLives {
		lives.RemovedBefore = oldest
	}
	return lives, l.Unchanged(ctx, seen)
}

// A lifeWalk divides the records of a machine into lives, as [record.Head.FollowLife] does.
type lifeWalk struct {
	kind    *core.Kind
	ended   []exchange.Life
	current exchange.Life
}

// startAt starts the walk at the base of the log, and returns the number of earlier lives.
func (w *lifeWalk) startAt(base *record.Snapshot) (earlier uint64) {
	// The base may be at the record of a rollback; see mayHaveOtherPhase.
	w.current = exchange.Life{Last: base.Seq, Phase: base.Phase, Unsure: true}
	if !base.Deleted {
		return base.Life
	}
	w.current.Deletion = base.Seq
	return base.Life - 1
}

func (w *lifeWalk) follow(e *machinelog.Entry) {
	life := &w.current
	deleted := life.Deletion > 0
	switch {
	case e.Err != nil && !deleted: // A snapshot may still have the state after a lost record.
		life.Last = e.Last
	case e.Err != nil:
	case e.Record.Name == record.Deleted:
		life.Deletion = e.Seq
	case !deleted || e.Whole():
		if deleted && !e.Record.Undeletes() {
			w.ended = append(w.ended, *life)
			life.First = e.Seq
		}
		life.Last = e.Seq
		life.Deletion = 0
		life.Phase = e.Record.To
		life.Unsure = mayHaveOtherPhase(w.kind, e.Record)
	}
}

// mayHaveOtherPhase reports whether the kind may compute another phase than the one that r ends in.
func mayHaveOtherPhase(k *core.Kind, r *record.Envelope) bool {
	newer := savepoint.UnpackVersion(r.Version).Major > k.Version.Major
	converted := r.Reason == record.Migrated // A rollback stores the phase of the newer version.
	return newer || converted || k.Upcasts(r.Version)
}
