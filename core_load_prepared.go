package savepoint

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A preparedState is a machine's latest state at the time of the extract.
type preparedState struct {
	*rebuiltState
	sum record.StateSum
}

// preload loads a machine into the cache if it has a prepared state.
func (db *DB) preload(ctx context.Context, k *kind, id string) {
	if k.prepared == nil {
		return
	}
	if _, ok := k.prepared.Load(id); !ok {
		return
	}
	if m, err := db.acquire(ctx, k.at(id), callback.Library); err == nil { // Its next use reports an error.
		db.release(m)
	}
}

// fromPrepared returns a machine's latest state, rebuilt from its prepared state and the records
// after it. It returns nil if there is no prepared state, or the stored head does not confirm it.
// Each prepared state is used at most once.
func (db *DB) fromPrepared(ctx context.Context, k *kind, id string) *rebuiltState {
	if k.prepared == nil {
		return nil
	}
	found, ok := k.prepared.LoadAndDelete(id)
	if !ok {
		return nil
	}
	p := found.(preparedState)
	a := newAttempt(db, rebuildTarget{kind: k, id: id, to: engine.All})
	defer a.free()
	a.start(p.source)
	head, err := a.log.Head(ctx)
	if err == nil {
		err = a.setStored(head)
	}
	if err != nil || !p.canStartLoad(k, a.out) {
		return nil
	}
	p.stored = a.out.stored
	p.latest = a.out.latest
	a.out = p.rebuiltState
	a.replay.st = p.st
	a.replay.unwalked = p.unwalked
	a.replay.applied = p.applied
	a.replay.chainFrom(p.seq, p.head.Digest)
	if p.seq < head.Seq {
		a.tail = p.tail
		if err := a.replayRest(ctx, a.log, attemptOptions{keepTail: true}); err != nil {
			return nil
		}
	}
	r, _ := a.result() // It compares the digest of the records with the head's.
	if r != nil {
		db.checkLatest(ctx, k, id, r)
	}
	return r
}

// canStartLoad reports whether a load may start at p. now holds the machine's stored head.
func (p preparedState) canStartLoad(k *kind, now *rebuiltState) bool {
	h := &now.latest
	rewritten := p.version().rewrites != now.version().rewrites
	otherMachine := p.latest.Created != h.Created || p.seq > now.stored.Seq // with the same ID
	hasLaterRecords := p.seq < now.stored.Seq
	otherVersion := h.Version != k.packed || p.head.Version != k.packed
	switch {
	case rewritten || otherMachine:
		return false
	case h.Snapshot > p.seq || h.Base > p.seq:
		return false // That snapshot is closer, and may be the outcome of a nondeterministic event.
	case hasLaterRecords && otherVersion:
		return false // Where a replay across versions starts depends on the later records.
	case h.Snapshot == p.latest.Snapshot && h.SnapshotTime == p.latest.SnapshotTime:
		return true // A load from the file would replay the same records from the same snapshot.
	}
	// A load would start at another snapshot, which holds what the old release has computed. The
	// rehearsal does not prove that p is the same, because it cannot compare every move.
	sameDigest := h.StateSeq == p.seq && h.Version == k.packed && h.State == p.sum
	return h.Snapshot == p.seq && sameDigest
}
