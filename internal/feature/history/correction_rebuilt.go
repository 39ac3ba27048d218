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

// This file compares a correction with the earlier Rebuilds in the log, so that it undoes none.

// compareRebuilt compares the replay, which has just passed e, with the state that a Rebuild has
// stored there.
func (c *Correction) compareRebuilt(e *machinelog.Entry) {
	env := e.Record
	if env.Reason != record.Rebuilt {
		return
	}
	c.unrepeated, c.undone = 0, 0
	recorded := c.recordedBefore(e.Seq)
	c.undoneBy = c.storedSince(env, recorded)
	if (!recorded && c.undoneBy == 0) || c.reproduces(e) {
		return
	}
	if recorded {
		c.unrepeated = e.Seq
	}
	if c.undoneBy > 0 {
		c.undone = e.Seq
	}
}

// storedSince returns a record whose stored state the replay has used, although an earlier Rebuild
// may have recomputed it. That takes a later migration or compaction, or a stricter Validate. It
// returns 0 if there is none.
func (c *Correction) storedSince(rebuild *record.Envelope, recorded bool) uint64 {
	for _, u := range c.Uncorrected {
		if u.invalid || (u.path == "" && c.Kind.Upcasts(rebuild.Version)) {
			return u.Seq
		}
	}
	// If a compaction has kept an existing snapshot as the base, its time is that of the snapshot.
	compactedBefore := c.base.OwnReason() == record.SnapshotCompacted && c.base.Time < rebuild.Time
	if c.base.FollowsRemoved() && (recorded || !compactedBefore) {
		return c.base.Seq
	}
	if !compactedBefore && c.baseMayHaveOutlasted(rebuild) {
		return c.base.Seq
	}
	return 0
}

// baseMayHaveOutlasted reports whether the base may be a snapshot of another version that a Rebuild
// has left as it was played. An export does not say that a compaction has made such a snapshot the base.
func (c *Correction) baseMayHaveOutlasted(rebuild *record.Envelope) bool {
	s := &c.base
	if s.Version == rebuild.Version || s.Seq == 0 || s.OwnReason() == record.Forked {
		return false
	}
	return rebuild.Version == c.Kind.PackedVersion || len(s.Tags) > 0 || !c.sameMigrations(s.Version, rebuild.Version)
}

// reproduces reports whether the replay's state is the one in e.
func (c *Correction) reproduces(e *machinelog.Entry) bool {
	env := e.Record
	_, rebuilt, err := c.Replay.Upcaster().Live(e.Seq, env.Version, env.Payload)
	if err != nil {
		return false
	}
	same, _ := c.Kind.CompareCommon(c.Replay.State, rebuilt, env.State.Shape)
	return same
}

// CheckUndoesNone returns an error if the replay may have brought back mistakes that an earlier
// Rebuild corrected.
func (c *Correction) CheckUndoesNone(ctx context.Context, log core.StoredLog) error {
	switch {
	case c.undone == 0:
		return nil
	case c.undoneBy == c.base.Seq:
		return fmt.Errorf("%w: the log starts with the state that was stored at record %d, so a replay may undo the Rebuild in record %d: compact the log up to that record first%s",
			savepoint.ErrCompacted, c.base.Seq, c.undone, archiving.UnarchiveAdvice(ctx, log, c.base.Seq))
	}
	return fmt.Errorf("%w: the state in record %d cannot be recomputed across a migration, or Validate rejects the result, so a replay may undo the Rebuild in record %d: compact the log up to that record first",
		savepoint.ErrUnsupported, c.undoneBy, c.undone)
}
