package savepoint

import (
	"context"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// livesFrom implements [bridge.Results.Lives].
func (db *DB) livesFrom(ctx context.Context, k *kind, id string, from uint64) (lives bridge.Lives, err error) {
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		return lives, err
	}
	err = retryRewritten(ctx, func() (err error) {
		lives, err = db.logOf(k, id).lives(ctx, from)
		return err
	})
	return lives, err
}

// lives is one attempt of livesFrom.
func (l storedLog) lives(ctx context.Context, from uint64) (bridge.Lives, error) {
	top, h, err := l.readHead(ctx)
	if err != nil {
		return bridge.Lives{}, err
	}
	seen := versionOf(&top, &h)
	w := lifeWalk{kind: l.kind}
	hidesLives := false
	if h.Base > 0 && from <= h.Base {
		base, err := l.base(ctx, h.Base)
		if err != nil {
			return bridge.Lives{}, l.explain(ctx, seen, err)
		}
		hidesLives = w.startAt(base) > 0 && from < h.Base
	}
	oldest := top.Pos
	after := max(h.Base, max(from, 1)-1)
	_, err = l.Walk(ctx, machinelog.Records(after, top.Seq), func(e *machinelog.Entry) error {
		if e.Err == nil {
			oldest = min(oldest, e.Pos)
		}
		w.follow(e)
		return nil
	})
	if err != nil {
		return bridge.Lives{}, l.explain(ctx, seen, wrapEngineError(l.kind, l.id, err))
	}
	lives := bridge.Lives{Created: stored(h.Created), Base: h.Base, All: append(w.ended, w.current)}
	if hidesLives {
		lives.RemovedBefore = oldest
	}
	return lives, l.unchanged(ctx, seen)
}

// A lifeWalk divides the records of a machine into lives, as [record.Head.FollowLife] does.
type lifeWalk struct {
	kind    *kind
	ended   []bridge.Life
	current bridge.Life
}

// startAt starts the walk at the base of the log, and returns the number of earlier lives.
func (w *lifeWalk) startAt(base *record.Snapshot) (earlier uint64) {
	// The base may be at the record of a rollback; see mayHaveOtherPhase.
	w.current = bridge.Life{Last: base.Seq, Phase: base.Phase, Unsure: true}
	if !base.Deleted {
		return base.Life
	}
	w.current.Deletion = base.Seq
	return headOf(base).Life - 1
}

func (w *lifeWalk) follow(e *machinelog.Entry) {
	life := &w.current
	deleted := life.Deletion > 0
	switch {
	case e.Err != nil && !deleted: // A snapshot may still have the state after a lost record.
		life.Last = e.Last
	case e.Err != nil:
	case e.Record.Name == deletedName:
		life.Deletion = e.Seq
	case !deleted || e.Whole():
		if deleted && !e.Record.Undeletes() {
			w.ended = append(w.ended, *life)
			life.First = e.Seq
		}
		life.Last = e.Seq
		life.Deletion = 0
		life.Phase = e.Record.To
		life.Unsure = w.kind.mayHaveOtherPhase(e.Record)
	}
}

// mayHaveOtherPhase reports whether the kind may compute another phase than the one that r ends in.
func (k *kind) mayHaveOtherPhase(r *record.Envelope) bool {
	newer := unpackVersion(r.Version).Major > k.version.Major
	converted := r.Reason == reasonMigrated // A rollback stores the phase of the newer version.
	return newer || converted || k.upcasts(r.Version)
}

// snapshotState implements [bridge.Results.SnapshotState].
func (db *DB) snapshotState(ctx context.Context, k *kind, id string, seq uint64) (any, error) {
	r, err := db.reach(ctx, k, id, AtSnapshot(seq))
	if err != nil {
		return nil, err
	}
	h := publicHead(k, id, r.seq, &r.head)
	k.setHead(r.st, &h)
	return r.st, nil
}
