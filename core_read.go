package savepoint

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// loadCopy returns a copy of the latest state of a machine, as a *State[S], once it is durable.
func (db *DB) loadCopy(ctx context.Context, at address) (st any, err error) {
	var enc []byte
	err = db.readDurable(ctx, at, func(m *machine) (err error) {
		st, enc, err = m.copyLatest()
		return err
	}, func(head Head) (err error) {
		if st == nil {
			st, err = at.kind.decode(enc)
		}
		if err == nil {
			at.kind.setHead(st, &head)
		}
		return err
	})
	return st, err
}

// copyLatest returns the latest state of a locked machine, either as a new *State[S] or encoded.
// The caller must not modify enc.
func (m *machine) copyLatest() (st any, enc []byte, err error) {
	if m.encoded.current(m.seq) { // The live state may have a mutation that no sample has found.
		return nil, m.encoded.state, nil
	}
	st = m.kind.clone(m.live)
	if st != nil {
		return st, nil, nil
	}
	enc, err = m.kind.encode(m.kind.value(m.live))
	return nil, enc, err
}

// readDurable reads a machine in two steps. First it calls take with the machine locked. Then it
// waits until the state that take saw is durable, and calls use without the lock. If that state
// could not be stored because another process wrote first, take is called again.
func (db *DB) readDurable(ctx context.Context, at address, take func(*machine) error, use func(Head) error) error {
	start := time.Now()
	var m *machine
	var head Head
	var err error
	for n := 1; ; n++ {
		m, head, err = db.takeDurable(ctx, at, start, take)
		if !readAgain(ctx, n, err) {
			break
		}
	}
	if err == nil {
		err = use(head)
	}
	db.metrics.read(opLoad, start, err)
	if err != nil {
		return outwardf("load %s %.60q: %w", at.kind.name, at.id, err)
	}
	m.counts.loaded(time.Since(start))
	return nil
}

// takeDurable is one attempt of readDurable.
func (db *DB) takeDurable(ctx context.Context, at address, start time.Time, take func(*machine) error) (m *machine, head Head, err error) {
	if m, err = db.acquireExisting(ctx, at, start); err != nil {
		return nil, head, err
	}
	ack := m.latest.Load() // Before m.head: the committer drops it once the machine has the position.
	if err := db.runOrRelease(m, func() error {
		head = m.head()
		return take(m)
	}); err != nil {
		return nil, head, err
	}
	if err := db.releaseWhenDurable(ctx, m); err != nil {
		return nil, head, err
	}
	if head.Pos == 0 && ack != nil {
		storedThisState := ack.resolved() && ack.head.Seq == head.Seq
		if storedThisState {
			head.Pos = ack.head.Pos
		}
	}
	return m, head, nil
}

// headOf returns the head of a machine, or the zero Head if the machine does not exist. base is the
// seq after which the machine's log starts; it is 0 if the log is complete.
func (db *DB) headOf(ctx context.Context, kind, id string) (out Head, base uint64, err error) {
	k := db.kinds.findOrStub(kind)
	if _, err := db.awaitDurable(ctx, k, id); err != nil {
		return out, 0, err
	}
	return db.durableHead(ctx, k, id)
}

// durableHead is like headOf, but does not wait for queued writes.
func (db *DB) durableHead(ctx context.Context, k *kind, id string) (out Head, base uint64, err error) {
	if err := checkID(id); err != nil {
		return out, 0, err
	}
	key := k.keyOf(id)
	head, err := db.logAt(key).Head(ctx)
	if missing := err == nil && head.Number == 0; missing {
		return out, 0, nil
	}
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		return out, 0, wrapEngineError(k, id, err)
	}
	var h record.Head
	if err == nil {
		err = h.Parse(head.Bytes, key)
	}
	if err != nil {
		return Head{Kind: k.name, ID: id}, 0, corrupt(k, id, "head", head.Seq, err)
	}
	out = publicHead(k, id, head.Seq, &h)
	out.Pos = head.Pos
	return out, h.Base, nil
}

// heads returns the heads of the machines that match f, with the same errors as List.
func (k *kind) heads(ctx context.Context, f catalog.Filter) iter.Seq2[Head, error] {
	return func(yield func(Head, error) bool) {
		err := k.catalog.List(ctx, f, func(e *catalog.Entry) bool {
			switch {
			case e.BadHead:
				return yield(Head{Kind: k.name, ID: e.ID}, corrupt(k, e.ID, "head", e.Seq, e.Err))
			case e.Err != nil:
				return yield(Head{Kind: k.name, ID: e.ID}, e.Err)
			}
			h := publicHead(k, e.ID, e.Seq, &e.Head)
			h.Pos = e.Pos
			h.Phase = e.Phase
			return yield(h, nil)
		})
		if err != nil {
			yield(Head{}, outwardf("list %s: %w", k.name, err))
		}
	}
}

// view calls fn with the live state while the machine is locked, and then waits until that state is
// durable. start is zero unless the call is timed; see metrics.sample.
func (r Ref[S]) view(ctx context.Context, fn func(*State[S]) error, start time.Time) error {
	db := r.store.db
	m, err := db.acquireExisting(ctx, r.address, time.Now())
	if err != nil {
		return err
	}
	err = db.runOrRelease(m, func() (err error) {
		st := m.live.(*State[S])
		headOutdated := st.Seq != m.seq || st.Pos == 0 || st.Kind == ""
		if headOutdated {
			st.Head = m.head()
		}
		head := st.Head
		db.lendToView(m, !start.IsZero()).to(borrower{function: "the callback of a View", which: fn}, func() { err = callView(st, fn) })
		st.Head = head
		if err != nil && db.opt.Shared && m.unsaved != nil { // Nothing else compares this state with the stored one.
			if stale := db.recheck(ctx, m); stale != nil {
				return stale
			}
		}
		return err
	})
	if err == nil {
		err = db.releaseWhenDurable(ctx, m)
	}
	if !start.IsZero() {
		m.counts.loaded(time.Since(start))
	}
	return err
}

func callView[S any](st *State[S], fn func(*State[S]) error) (err error) {
	defer guard("the callback", &err)
	return fn(st)
}
