package erasure

import (
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A rebuiltReplay computes a game as Rebuild does, with and without the redaction. The state in a
// Rebuild, or in an undo across one, derives from that replay rather than from the recorded states,
// and can have the data in forms that they lack.
type rebuiltReplay struct {
	state   carry.Pair            // a side is nil once Apply has failed or varied
	sources map[uint64]carry.Pair // at each seq that a later record has copied
	until   uint64                // the last record that needs this replay
}

// reaches reports whether b, which may be nil, has to compute the state after record seq.
func (b *rebuiltReplay) reaches(seq uint64) bool { return b != nil && seq <= b.until }

// mayBeRebuilt reports whether e is a Rebuild, or an undo that may cross one.
func (e *redactedRecord) mayBeRebuilt() bool {
	return e.was.Reason == record.Rebuilt || e.was.Reason == record.Restored
}

// advanceRebuilt brings r.rebuilt to seq, which the other replays have reached.
func (r *redactedReplay) advanceRebuilt(seq uint64) {
	b := r.rebuilt
	if e := r.at(seq); e == nil {
		b.state.Before, b.state.After = r.states()
	} else if source, ok := b.sourceOf(e); ok {
		b.state = source
	} else {
		b.state.Before = r.rebuildNext(seq, &e.was, b.state.Before)
		b.state.After = r.rebuildNext(seq, &e.now, b.state.After)
	}
	if _, needed := r.sources[seq]; needed {
		b.sources[seq] = b.state
	}
}

// sourceOf returns the state of which e holds a copy, if today's rules can compute it.
func (b *rebuiltReplay) sourceOf(e *redactedRecord) (carry.Pair, bool) {
	seq, _, copied := history.CopiedFrom(e.Seq, &e.was)
	source := b.sources[seq]
	return source, copied && source.Before != nil && source.After != nil
}

// rebuildNext returns the state after record seq, or nil if it cannot be computed.
func (r *redactor) rebuildNext(seq uint64, env *record.Envelope, previous []byte) (state []byte) {
	if env.Name != record.Replaced {
		state, _ = r.reapply(seq, env, previous)
		for i := 1; i < confirmingRuns && state != nil; i++ {
			if again, _ := r.reapply(seq, env, previous); again == nil || !r.same(again, state) {
				return nil
			}
		}
		return state
	}
	state, _ = r.inCurrentVersion(seq, env.Version, env.Payload)
	if len(env.Assigned) > 0 && state != nil && previous != nil {
		state, _ = history.RepeatRepair(r.Kind, env.Assigned, state, previous)
	}
	return state
}

// followRebuilt redacts e, which holds a Rebuild or an undo. source is the state as it was played.
func (r *redactedReplay) followRebuilt(e *redactedRecord, source carry.Pair) error {
	played, err := r.inCurrentVersion(e.Seq, e.now.Version, e.now.Payload)
	if err != nil {
		return err
	}
	step := carry.Step{Played: played, Previous: source}
	if r.same(played, source.Before) {
		step.Runs = []carry.Pair{{Before: played, After: source.After}}
	} else if run, ok := r.rebuilt.sourceOf(e); ok {
		step.Runs = []carry.Pair{run}
	}
	r.history.Next(carry.Pair{}) // played already has the changes of the callback.
	redacted, err := r.redactStep(e, step)
	if err != nil {
		return err
	}
	stored := storedState{storedPlace{"record", e.Seq}, e.now.Version, e.now.State.Shape, e.now.Payload}
	err = r.rewrite(&stored, played, redacted)
	e.now.Payload = stored.state
	return err
}
