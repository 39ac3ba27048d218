package history

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/archiving"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Rebuild leaves recorded states as they were played, with their mistakes. Their corrected forms
// are stored nowhere, so only a replay that reproduces the Rebuild can compute them.

// noteRecorded updates c.firstRecorded for an entry of the log.
func (c *Correction) noteRecorded(e *machinelog.Entry) {
	inRecord := e.Record != nil && e.Record.Recorded()
	inSnapshot := e.Snapshot != nil && c.mayBeRecorded(e.Snapshot)
	if (inRecord || inSnapshot) && !c.recordedBefore(e.Seq) {
		c.firstRecorded = e.Seq
	}
}

// mayBeRecorded reports whether s may hold a recorded state. An export does not say so of the base
// of a compacted log.
func (c *Correction) mayBeRecorded(s *record.Snapshot) bool {
	importedBase := s.Removed == record.Unmarked && s.FollowsRemoved()
	return len(s.Delta) > 0 || (importedBase && c.Kind.Recorded)
}

// recordedBefore reports whether the log has a recorded state before record seq.
func (c *Correction) recordedBefore(seq uint64) bool {
	return c.firstRecorded > 0 && c.firstRecorded < seq
}

// compareRecorded compares the replay, which has just passed e, with the state that e has recorded,
// or that a Rebuild of recorded states has stored there.
func (c *Correction) compareRecorded(e *machinelog.Entry) {
	env := e.Record
	c.recorded, _ = env.RecordedAfter(c.recorded) // No undo can return to a corrupt state.
	if env.Recorded() && c.recorded != nil {
		c.compare(e.Seq, env.Version, c.recorded)
	}
	if env.Reason != record.Rebuilt || !c.recordedBefore(e.Seq) {
		return
	}
	c.unrepeated = e.Seq
	_, rebuilt, err := c.Replay.Upcaster().Live(e.Seq, env.Version, env.Payload)
	if err != nil {
		return
	}
	if same, _ := c.Kind.CompareCommon(c.Replay.State, rebuilt, env.State.Shape); same {
		c.unrepeated = 0
	}
}

// CheckBase returns ErrCompacted if the replay may have brought back mistakes that an earlier
// Rebuild corrected, because a compaction has made a recorded state the base.
func (c *Correction) CheckBase(ctx context.Context, log core.StoredLog) error {
	if c.unrepeated == 0 || !c.base.FollowsRemoved() {
		return nil
	}
	return fmt.Errorf("%w: the log starts with the state that was played at record %d, so a replay may undo the Rebuild in record %d: compact the log up to that record first%s",
		savepoint.ErrCompacted, c.base.Seq, c.unrepeated, archiving.UnarchiveAdvice(ctx, log, c.base.Seq))
}
