package history

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file finds the records that the check of a past state has to replay.

// nextDigest returns the first event from seq on that has a digest or a recorded state, or engine.All.
func nextDigest(ctx context.Context, log core.StoredLog, seq uint64) (uint64, error) {
	found := engine.All
	_, err := log.Walk(ctx, machinelog.Records(max(seq, 1)-1, engine.All).DespiteHead(), func(e *machinelog.Entry) error {
		if e.Record == nil || !isEvent(e.Record) {
			return nil
		}
		if e.Record.State == (record.StateSum{}) && !e.Record.Recorded() {
			return nil
		}
		found = e.Seq
		return engine.Stop
	})
	return found, core.WrapEngineError(log.Kind, log.ID, err)
}

// findSpan finds the snapshots around the record in question.
func (c *playedCheck) findSpan(ctx context.Context, seen core.LogVersion) error {
	stored, h, err := c.log.ReadHead(ctx)
	if err != nil {
		return err
	}
	c.head = h
	c.from, err = c.lastSnapshot(ctx, 0, c.seq, seen)
	if err == nil && c.from == nil && c.seq < h.Base {
		c.from, err = c.beforeFullState(ctx)
	}
	if err != nil || c.from == nil {
		return err
	}
	if c.from.Seq == c.seq {
		c.end, c.confirmed = c.from, c.seq
		return nil
	}
	last := min(stored.Seq, c.limit)
	next, err := c.firstSnapshot(ctx, c.seq+1, last, seen)
	switch {
	case err != nil:
	case next == nil:
		c.Until = last
	case core.IsOutcome(next.Tags):
		c.Until, c.before = next.Seq-1, next.Outcome.Before
	default:
		c.Until, c.end = next.Seq, next
	}
	return err
}

// beforeFullState stands in for the snapshots of an earlier log, which SnapshotOnly may prune. It
// returns one without a state, just before the last record up to c.seq that has a full state.
// It returns nil if the shape of that state is unknown, because an added field would then differ.
func (c *playedCheck) beforeFullState(ctx context.Context) (from *record.Snapshot, err error) {
	_, err = c.log.Last(ctx, machinelog.Records(0, c.seq), func(e *machinelog.Entry) bool {
		if shape := e.Record.State.Shape; e.Whole() && shape != 0 {
			from = &record.Snapshot{Seq: e.Seq - 1, Shape: shape}
		}
		return e.Whole()
	})
	return from, err
}

// firstSnapshot returns the first usable snapshot in [from, to], or nil. Engines seek snapshots only
// backward, so it searches ranges of growing width. from must be positive.
func (c *playedCheck) firstSnapshot(ctx context.Context, from, to uint64, seen core.LogVersion) (first *record.Snapshot, err error) {
	for width := uint64(4); first == nil && from <= to; width *= 4 {
		end := min(to, from+width-1)
		s, err := c.lastSnapshot(ctx, from, end, seen)
		for s != nil {
			first = s
			s, err = c.lastSnapshot(ctx, from, s.Seq-1, seen)
		}
		if err != nil {
			return nil, err
		}
		from = end + 1
	}
	return first, nil
}

// lastSnapshot returns the last usable snapshot in [from, to], or nil.
func (c *playedCheck) lastSnapshot(ctx context.Context, from, to uint64, seen core.LogVersion) (last *record.Snapshot, err error) {
	for more := from <= to; more; {
		more = false
		stored, h, err := c.log.Read(ctx, machinelog.NewestSnapshot(to), func(e *machinelog.Entry) error {
			// Reading a StateTail is a replay too.
			usable := e.Err == nil && (e.Snapshot.Pinned || !record.IsStateTail(e.Snapshot.State))
			if usable && e.Seq >= from {
				last = e.KeepSnapshot()
			} else if e.Seq > from {
				more = true
				to = e.Seq - 1
			}
			return nil
		})
		if err == nil && seen.Number != 0 {
			err = seen.Check(&stored, &h)
		}
		if err != nil {
			return nil, err
		}
	}
	return last, nil
}
