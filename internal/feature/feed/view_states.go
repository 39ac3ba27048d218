package feed

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// StatesForView implements view.View.States. It calls yield with the encoded states, from p on,
// that a watcher of the machine's current life could have seen: those at the end of a write.
func StatesForView(ctx context.Context, db *core.DB, k *core.Kind, id string, p history.Point, yield func(savepoint.Head, []byte) bool) error {
	start := time.Now()
	head, first, err := stateInLife(ctx, db, k, id, p)
	db.Metrics.CountRead(core.OpAt, start, err)
	progress := history.Progress{From: p}
	if err == nil {
		w := writeEnds{kind: k, yield: yield, progress: &progress, life: first.Head.Life, log: first.Head}
		if err = history.StatesFrom(ctx, db, k, head, first, w.before, w.hold); err == nil {
			err = w.finish()
		}
		if w.stopped {
			return nil
		}
	}
	if err != nil {
		return savepoint.Outwardf("%s %.60q %s: %w", k.Name, id, progress, err)
	}
	return nil
}

// stateInLife is like [history.At], but never returns a state of a deleted game. A point
// before the start of a fork, or before the ID was used again, stands for the start of the current
// life.
func stateInLife(ctx context.Context, db *core.DB, k *core.Kind, id string, p history.Point) (savepoint.Head, *core.LoadedState, error) {
	if _, err := db.AwaitDurable(ctx, k, id); err != nil {
		return savepoint.Head{}, nil, err
	}
	log := db.LogOf(k, id)
	top, latest, err := log.ReadHead(ctx)
	switch {
	case err != nil:
		return savepoint.Head{}, nil, err
	case latest.Deleted:
		return savepoint.Head{}, nil, savepoint.ErrDeleted
	case latest.Life > 0 || latest.Base > 0:
		seq, _, err := history.ResolvePoint(ctx, db, k, id, p)
		if err != nil {
			return savepoint.Head{}, nil, err
		}
		begin, err := startOfLife(ctx, log, &latest, seq)
		if err != nil {
			return savepoint.Head{}, nil, core.WrapEngineError(k, id, err)
		}
		p = history.AtSeq(max(seq, begin))
	}
	head, first, err := history.At(ctx, db, k.At(id), p)
	for errors.Is(err, history.ErrDeletedAtPoint) && head.Seq < top.Seq { // The deletion was undone.
		head, first, err = history.At(ctx, db, k.At(id), history.AtSeq(head.Seq+1))
	}
	if err == nil && first.Head.Life != first.Latest.Life {
		return savepoint.Head{}, nil, fmt.Errorf("%w: the point belongs to a machine that has been deleted since",
			savepoint.ErrDeleted)
	}
	return head, first, err
}

// startOfLife returns the seq of the latest record after seq that began a fork, or a new machine
// under a deleted ID. It returns 0 if the log has none.
func startOfLife(ctx context.Context, l core.StoredLog, latest *record.Head, seq uint64) (uint64, error) {
	to := engine.All
	if latest.Life == 0 { // Only the first record can be the start.
		to = latest.Base + 1
		if seq >= to {
			return 0, nil
		}
	}
	var begin uint64 // the next full state, unless it would continue a deleted life
	found, err := l.Last(ctx, machinelog.Records(max(seq, 1)-1, to), func(e *machinelog.Entry) bool {
		if e.Record.Name == record.Replaced {
			begin = e.Seq
			if e.Record.Undeletes() {
				begin = 0
			}
		}
		endsLife := e.Record.Name == record.Deleted
		beginsLife := e.Record.Reason == record.Created || e.Record.Reason == record.Forked
		return begin > 0 && (endsLife || beginsLife)
	})
	if found == 0 {
		return 0, err
	}
	return begin, err
}

// writeEnds holds back each state of a replay until it is known to be the last one of its write.
type writeEnds struct {
	kind    *core.Kind
	yield   func(savepoint.Head, []byte) bool
	stopped bool // yield has returned false

	progress *history.Progress

	life uint64      // that the states belong to
	log  record.Head // the time and the life of the latest record

	head savepoint.Head
	enc  []byte // nil if no state is held
}

// hold is called with the state after each record.
func (w *writeEnds) hold(head *savepoint.Head, st any) (err error) {
	w.enc = nil
	if head.Seq > 0 && !w.log.Deleted {
		w.head = *head
		w.enc, err = w.kind.Encode(w.kind.Value(st))
	}
	return err
}

// before is called before a record is applied.
func (w *writeEnds) before(e *core.LogEntry) error {
	if e.Envelope.BeginsWrite(w.log.Updated) {
		if err := w.release(); err != nil {
			return err
		}
	}
	w.log.Updated = e.Envelope.Time
	w.log.FollowLife(&e.Envelope)
	if !w.log.Deleted && w.log.Life != w.life {
		return savepoint.ErrDeleted
	}
	return nil
}

// finish is called at the end of the log, which is also the end of a write.
func (w *writeEnds) finish() error {
	if w.log.Deleted {
		return savepoint.ErrDeleted
	}
	return w.release()
}

func (w *writeEnds) release() error {
	enc := w.enc
	w.enc = nil
	if enc == nil {
		return nil
	}
	w.progress.Delivered(w.head.Seq)
	if !w.yield(w.head, enc) {
		w.stopped = true
		return engine.Stop
	}
	return nil
}
