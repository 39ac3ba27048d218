package history

import (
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

// compareRecorded compares the replay, which has just passed e, with the state that e has recorded.
func (c *Correction) compareRecorded(e *machinelog.Entry) {
	env := e.Record
	c.recorded, _ = env.RecordedAfter(c.recorded) // No undo can return to a corrupt state.
	if env.Recorded() && c.recorded != nil {
		c.compare(e.Seq, env.Version, c.recorded)
	}
}
