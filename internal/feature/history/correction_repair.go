package history

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// This file repeats the records of the command set during a correction.

// A replayedRepair is a record of the command set, with the replay's encoded states around it.
type replayedRepair struct {
	seq           uint64
	paths         []string
	before, after []byte
}

// nextRepair applies a record of the command set, by repeating its assignments in the corrected
// state. If that might lose the repair or give it to another player, it uses the stored state.
func (c *Correction) nextRepair(e *machinelog.Entry) error {
	k, env := c.Kind, e.Record
	c.Replay.ContinueAs(0)
	corrected := c.Replay.State
	if err := c.Replay.Next(e); err != nil {
		return err
	}
	stored, err := k.Encode(k.Value(c.Replay.State))
	if err != nil {
		return err
	}
	if c.narrows(env) {
		if corrected, err = k.Narrowed(corrected, env.State.Shape); err != nil {
			return core.Corrupt(k, c.ID, "event", e.Seq, err)
		}
	}
	before, err := k.Encode(k.Value(corrected))
	if err != nil {
		return err
	}
	paths := edit.Surviving(env.Assigned, env.Payload, stored)
	state, why := RepeatRepair(k, paths, stored, before)
	repeated := replayedRepair{e.Seq, edit.Outermost(paths), before, state}
	switch {
	case state != nil && len(compare.Encoded(k, state, stored)) == 0: // There is nothing to correct.
		c.listUndos(repeated)
		return nil
	case len(env.Assigned) == 0:
		why = errors.New("it does not list the paths that were assigned")
	case why == nil && k.Upcasts(env.Version):
		why = fmt.Errorf("its paths belong to version %s, and a migration may have given the values other places",
			savepoint.UnpackVersion(env.Version))
	case why == nil:
		c.Stale = true // Even if the result is not valid: the record contradicts the states before it.
		corrected, why = k.Decode(state)
		if why == nil {
			why = k.Validate(k.Value(corrected))
		}
		if why != nil {
			c.Uncorrected = append(slices.Clip(c.Uncorrected), UncorrectedRecord{Seq: e.Seq, Why: why, invalid: true})
			return nil
		}
	}
	if why != nil {
		c.leave(e.Seq, why)
		return nil
	}
	c.listUndos(repeated)
	c.Replay.State = corrected
	return nil
}

// listUndos lists the values by which r may undo an earlier repair. An undo assigns the value that
// the earlier code computed, and so overrides the corrected one. The log does not hold that value,
// so it cannot tell an undo from a second attempt at the repair, and both are listed.
func (c *Correction) listUndos(r replayedRepair) {
	for _, path := range r.paths {
		was, now := edit.Value(r.before, path), edit.Value(r.after, path)
		if bytes.Equal(was, now) {
			continue
		}
		c.Uncorrected = slices.DeleteFunc(slices.Clone(c.Uncorrected), func(u UncorrectedRecord) bool {
			return u.path != "" && covers(path, u.path)
		})
		if seq, value := c.unrepaired(path, was); seq != 0 && !bytes.Equal(value, now) {
			why := fmt.Errorf("%s: it may undo the repair in record %d, and so restore a mistake: without these repairs, the value would be different", path, seq)
			c.Uncorrected = append(c.Uncorrected, UncorrectedRecord{Seq: r.seq, path: path, Why: why})
		}
	}
	c.repairs = append(c.repairs, r)
}

// unrepaired returns the first of the consecutive repairs that have led to a value at a path, and
// the value before it. The seq is 0 if the value does not come from a repair.
func (c *Correction) unrepaired(path string, value []byte) (seq uint64, before []byte) {
	overlaps := func(other string) bool { return covers(path, other) || covers(other, path) }
	for _, r := range slices.Backward(c.repairs) {
		if slices.ContainsFunc(r.paths, overlaps) && bytes.Equal(edit.Value(r.after, path), value) {
			seq, value = r.seq, edit.Value(r.before, path)
		}
	}
	return seq, value
}

// covers reports whether the path inner is the same as outer, or leads into its value.
func covers(outer, inner string) bool {
	return slices.Equal(edit.Outermost([]string{outer, inner}), []string{outer})
}

// RepeatRepair is edit.Type.Repeat for the kind's states.
func RepeatRepair(k *core.Kind, paths []string, repaired, state []byte) (_ []byte, err error) {
	defer savepoint.Guard("a method of the state", &err)
	return edit.Type{Normalize: k.Reencode}.Repeat(paths, repaired, state)
}
