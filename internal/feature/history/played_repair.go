package history

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/run/logonce"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file checks a past state against the repair that follows it: a set or a recovery.

// replacedByRepair returns the replay's encoded state if events have produced it, and its next
// record e is a repair after the state in question. Otherwise it returns nil.
func (c *playedCheck) replacedByRepair(e *machinelog.Entry) []byte {
	if e.Seq <= c.seq || c.replay.FirstApplied == 0 || !e.Record.IsRepairedState() {
		return nil
	}
	return c.log.Kind.EncodeOrNil(c.replay.State)
}

// compareRepaired compares the replay's state before the repair e with the values that e has not
// assigned. A match confirms nothing, because the record lacks the values that it has replaced.
func (c *playedCheck) compareRepaired(e *machinelog.Entry, replaced []byte) {
	k, env := c.log.Kind, e.Record
	if c.doubtful && c.repairAt == 0 {
		c.repairAt = e.Seq
	}
	c.doubtful = false
	if len(env.Assigned) == 0 || k.Upcasts(env.Version) || c.redacted {
		return
	}
	stored := k.EncodeOrNil(c.replay.State)
	enc, err := RepeatRepair(k, edit.Surviving(env.Assigned, env.Payload, stored), stored, replaced)
	if err != nil {
		return
	}
	if repeated, err := k.Decode(enc); err == nil {
		c.compareStates(e.Seq, repeated, c.replay.State, env.State.Shape)
	}
}

// warnedRepairs holds the repairs of a kind's machines that warnOfRepair has logged.
type warnedRepairs struct{ logonce.Set }

// warnOfRepair logs once that the states before a repair are returned, although nothing confirms them.
func (s *PlayedSpan) warnOfRepair(db *core.DB, k *core.Kind, id string) {
	if s.repairAt == 0 || s.rebuiltAt > 0 {
		return
	}
	if !core.Attached[warnedRepairs](k).First(fmt.Sprint(s.repairAt, " ", id)) {
		return
	}
	db.Log.Warn("the past states before a repair cannot be confirmed, so the repaired values may differ from what the players saw: if a rule has changed since, keep the old one in a branch on Meta.Version",
		"kind", k.Name, "id", id, "repair", s.repairAt)
}

// compareRecovered is called when the replay has failed at a record. If a recovery has stored the
// state in question, it ends the span there, and compares the two. Otherwise it returns failure. The
// recovery confirms no earlier state, because it may have computed its own by other rules.
func (c *playedCheck) compareRecovered(ctx context.Context, failure error) error {
	k := c.log.Kind
	reached := min(c.replay.Seq, c.replacedAt-1)
	var recovery record.Envelope
	at, err := c.log.Last(ctx, machinelog.Records(c.replay.Seq, engine.All), func(e *machinelog.Entry) bool {
		rep, ok := RestoredBy(e)
		found := ok && rep.Seq == c.seq && rep.Seq <= reached
		if found {
			recovery = e.KeepRecord()
		}
		return found
	})
	if err != nil {
		return err
	}
	if at == 0 {
		return failure
	}
	source, paused, _ := CopiedFrom(at, &recovery)
	_, stored, err := c.replay.Upcaster().Live(at, recovery.Version, recovery.Payload)
	if err != nil {
		return failure
	}
	c.Until, c.end = source, nil
	if err := c.replaySpan(ctx); err != nil || c.DiffersAt > 0 {
		return err
	}
	if paused > 0 && (k.Resume == nil || k.Resume(k.Value(c.replay.State), paused) != nil) {
		return failure
	}
	c.compareStates(source, c.replay.State, stored, recovery.State.Shape)
	return nil
}
