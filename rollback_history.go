package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// The records before one that hands a machine back may have followed the rules of another release,
// so a replay of them need not give the states that the players saw.

// handedBackAfter reports whether a record after seq hands the machine back.
func (l storedLog) handedBackAfter(ctx context.Context, seq uint64) (bool, error) {
	later, err := l.Last(ctx, machinelog.Records(seq, engine.All), func(e *machinelog.Entry) bool { return e.Record.HandsBack() })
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
	_, err := log.Last(ctx, machinelog.Records(s.seq, s.stored.Seq), func(e *machinelog.Entry) bool {
		handedBack = e.Record.HandsBack()
		return handedBack || e.Record.Reason == reasonRebuilt
	})
	if err != nil || !handedBack {
		return wrapEngineError(k, id, err)
	}
	r, stored := replay{kind: k, id: id}, outcomes{log: log}
	if err := r.begin(s.seq, encodeOrNil(k, s.st)); err != nil {
		return err
	}
	r.olderBranch = s.branch
	log.Log = log.Paged(verifyPage, nil) // Reading an outcome must not nest in a read of the engine.
	same := false
	err = r.run(ctx, log, r.upTo(s.stored.Seq), func(e *machinelog.Entry) error {
		before := r.st
		if err := stored.apply(ctx, &r, e.Seq, e.Record); err != nil || !e.Record.HandsBack() {
			return err
		}
		if same, _ = k.compareStates(before, r.st); !same { // The record may lack fields that the replay sets.
			if common, err := k.narrowed(before, e.Record.State.Shape); err == nil {
				same, _ = k.compareStates(common, r.st)
			}
		}
		same = same || k.upcasts(e.Record.Version) && e.Record.Newer == nil // An export omits what Down has dropped.
		return engine.Stop
	})
	if same || damaged(err) { // Without the records there is no evidence.
		return nil
	} else if !errors.Is(err, engine.Stop) && !errors.As(err, new(programFault)) && !isProgramError(err) {
		return wrapEngineError(k, id, err)
	}
	return fmt.Errorf("%w: the moves up to record %d were made under the rules of a release that was rolled back, and this one replays them differently", ErrNewer, s.seq)
}
