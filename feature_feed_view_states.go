package savepoint

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// statesForView implements view.View.States. It calls yield with the encoded states, from p on,
// that a watcher of the machine's current life could have seen: those at the end of a write.
func (db *DB) statesForView(ctx context.Context, k *kind, id string, p Point, yield func(Head, []byte) bool) error {
	start := time.Now()
	head, first, err := db.rebuiltInLife(ctx, k, id, p)
	db.metrics.read(opAt, start, err)
	if err == nil {
		w := writeEnds{kind: k, yield: yield, life: first.head.Life, log: first.head}
		if err = db.statesFrom(ctx, k, head, first, w.before, w.hold); err == nil {
			err = w.finish()
		}
		if w.stopped {
			return nil
		}
	}
	if err != nil {
		return outwardf("%s %.60q at %s: %w", k.name, id, p, err)
	}
	return nil
}

// rebuiltInLife is like rebuiltAt, but never returns a state of a deleted game. A point before the
// start of a fork, or before the ID was used again, stands for the start of the current life.
func (db *DB) rebuiltInLife(ctx context.Context, k *kind, id string, p Point) (Head, *rebuiltState, error) {
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		return Head{}, nil, err
	}
	log := db.logOf(k, id)
	top, latest, err := log.readHead(ctx)
	switch {
	case err != nil:
		return Head{}, nil, err
	case latest.Deleted:
		return Head{}, nil, ErrDeleted
	case latest.Life > 0 || latest.Base > 0:
		seq, _, err := db.resolvePoint(ctx, k, id, p)
		if err != nil {
			return Head{}, nil, err
		}
		begin, err := log.startOfLife(ctx, &latest, seq)
		if err != nil {
			return Head{}, nil, wrapEngineError(k, id, err)
		}
		p = AtSeq(max(seq, begin))
	}
	head, first, err := db.rebuiltAt(ctx, k, id, p)
	for errors.Is(err, errDeletedAtPoint) && head.Seq < top.Seq { // The deletion was undone.
		head, first, err = db.rebuiltAt(ctx, k, id, AtSeq(head.Seq+1))
	}
	if err == nil && first.head.Life != first.latest.Life {
		return Head{}, nil, fmt.Errorf("%w: the point belongs to a machine that has been deleted since", ErrDeleted)
	}
	return head, first, err
}

// startOfLife returns the seq of the latest record after seq that began a fork, or a new machine
// under a deleted ID. It returns 0 if the log has none.
func (l storedLog) startOfLife(ctx context.Context, latest *record.Head, seq uint64) (uint64, error) {
	to := uint64(engine.All)
	if latest.Life == 0 { // Only the first record can be the start.
		to = latest.Base + 1
		if seq >= to {
			return 0, nil
		}
	}
	var begin uint64 // the next full state, unless it would continue a deleted life
	found, err := l.Last(ctx, machinelog.Records(max(seq, 1)-1, to), func(e *machinelog.Entry) bool {
		if e.Record.Name == replacedName {
			begin = e.Seq
			if e.Record.Undeletes() {
				begin = 0
			}
		}
		endsLife := e.Record.Name == deletedName
		beginsLife := e.Record.Reason == reasonCreated || e.Record.Reason == reasonForked
		return begin > 0 && (endsLife || beginsLife)
	})
	if found == 0 {
		return 0, err
	}
	return begin, err
}

// writeEnds holds back each state of a replay until it is known to be the last one of its write.
type writeEnds struct {
	kind    *kind
	yield   func(Head, []byte) bool
	stopped bool // yield has returned false

	life uint64      // that the states belong to
	log  record.Head // the time and the life of the latest record

	head Head
	enc  []byte // nil if no state is held
}

// hold is called with the state after each record.
func (w *writeEnds) hold(head *Head, st any) (err error) {
	w.enc = nil
	if head.Seq > 0 && !w.log.Deleted {
		w.head = *head
		w.enc, err = w.kind.encode(w.kind.value(st))
	}
	return err
}

// before is called before a record is applied.
func (w *writeEnds) before(e *logEntry) error {
	if e.env.BeginsWrite(w.log.Updated) {
		if err := w.release(); err != nil {
			return err
		}
	}
	w.log.Updated = e.env.Time
	w.log.FollowLife(&e.env)
	if !w.log.Deleted && w.log.Life != w.life {
		return ErrDeleted
	}
	return nil
}

// finish is called at the end of the log, which is also the end of a write.
func (w *writeEnds) finish() error {
	if w.log.Deleted {
		return ErrDeleted
	}
	return w.release()
}

func (w *writeEnds) release() error {
	enc := w.enc
	w.enc = nil
	if enc != nil && !w.yield(w.head, enc) {
		w.stopped = true
		return engine.Stop
	}
	return nil
}
