package history

import (
	"context"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// A read of a past state has already made the first part of the replay that checks it, and has
// compared the digests on the way. The check continues from a copy of that state.

// resume gives the replay a copy of the state in c.read, and reports whether it has. It does not if
// the check has something to compare before that state that the read has not. firstApplied is the
// first event that the check would apply.
func (c *playedCheck) resume(firstApplied uint64) (ok bool) {
	s := c.read
	if s == nil || !s.Agreement.Holds || s.FirstApplied == 0 || s.FirstApplied != firstApplied {
		return false
	}
	passed := func(seq uint64) bool { return s.FirstApplied <= seq && seq < s.Seq }
	if passed(c.head.StateSeq) {
		return false
	}
	for source := range c.sources {
		if passed(source) {
			return false
		}
	}
	replay, ok := s.ContinueCopy(c.log.Kind, c.log.ID)
	if ok {
		c.replay = replay
	}
	return ok
}

// passRead advances the replay past a record that the read has applied.
func (c *playedCheck) passRead(e *machinelog.Entry) error {
	if e.Seq == c.read.FirstApplied {
		c.replay.FirstApplied = e.Seq
	}
	return c.replay.Pass(e)
}

// matchSum compares the state after e, which the replay has just reached, with its stored digest.
// Of the digests that the read has compared, only the last match affects the result of the check.
func (c *playedCheck) matchSum(ctx context.Context, e *machinelog.Entry) core.SumMatch {
	switch {
	case c.from.State == nil && c.sumAt(e).Shape != c.from.Shape:
		return core.SumUnknown // An added field may have started at a pruned snapshot; see beforeFullState.
	case !c.resumed || e.Seq >= c.read.Seq:
		return c.log.MatchSum(ctx, e.Seq, c.replay.State, e.Record.Version, c.sumAt(e))
	case e.Seq == c.read.Agreement.Matched:
		return core.SumEqual
	}
	return core.SumUnknown
}
