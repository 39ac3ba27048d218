package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The records before one that hands a machine back may have followed the rules of another release,
// so a replay of them need not give the states that the players saw.

// hasAfter reports whether a record after seq matches.
func (l storedLog) hasAfter(ctx context.Context, seq uint64, matches func(*record.Envelope) bool) (bool, error) {
	later, err := l.Last(ctx, machinelog.Records(seq, engine.All), func(e *machinelog.Entry) bool { return matches(e.Record) })
	return later > 0, err
}

// checkOwnRules returns an error if s, an earlier state that an undo would restore, is the result of
// replaying moves by other rules than they were made with. A replay from s then does not lead to the
// state with which the machine was handed back. After a Rebuild, that difference is intended.
func (db *DB) checkOwnRules(ctx context.Context, k *kind, id string, s *rebuiltState) error {
	if s.replayed == 0 || k.patched != nil {
		return nil
	}
	log, handedBack := db.logOf(k, id), false
	c := correction{kind: k, id: id, states: map[uint64][]byte{}}
	_, err := log.Last(ctx, machinelog.Records(s.seq, s.stored.Seq), func(e *machinelog.Entry) bool {
		if rep, ok := restoredBy(e); ok && e.Record.Reason == reasonRestored {
			c.states[rep.Seq] = nil
		}
		handedBack = handedBack || e.Record.HandsBack()
		return e.Record.Reason == reasonRebuilt && !handedBack
	})
	if err != nil || !handedBack {
		return wrapEngineError(k, id, err)
	}
	from, err := db.rebuildUnchecked(ctx, k, id, s.seq) // Copying s would normalize it.
	if err != nil {
		return err
	}
	c.replay = replay{kind: k, id: id, st: from.st, seq: from.seq, unwalked: from.unwalked, olderBranch: from.branch}
	if err := c.keep(s.seq); err != nil {
		return err
	}
	r, stored := &c.replay, outcomes{log: log}
	log.Log = log.Paged(verifyPage, nil) // Reading an outcome must not nest in a read of the engine.
	same, shapes := false, []uint32{s.shape}
	err = r.run(ctx, log, r.upTo(s.stored.Seq), func(e *machinelog.Entry) (err error) {
		before, env := r.st, e.Record
		if env.Reason == reasonRestored && env.Version == k.packed { // Its stored state would hide a difference.
			shapes, err = append(shapes, env.State.Shape), c.next(ctx, e)
		} else {
			err = stored.apply(ctx, r, e.Seq, env)
		}
		if err != nil {
			return err
		} else if !env.HandsBack() {
			return c.keep(e.Seq)
		}
		same, _ = k.compareCommon(before, r.st, append(shapes, env.State.Shape)...)
		same = same || k.upcasts(env.Version) && env.Newer == nil // An export omits what Down has dropped.
		return engine.Stop
	})
	if same || damaged(err) { // Without the records there is no evidence.
		return nil
	} else if !errors.Is(err, engine.Stop) && !errors.As(err, new(programFault)) && !isProgramError(err) {
		return wrapEngineError(k, id, err)
	}
	return fmt.Errorf("%w: the moves up to record %d were made under the rules of a release that was rolled back, and this one replays them differently", ErrNewer, s.seq)
}
