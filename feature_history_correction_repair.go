package savepoint

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// This file repeats the records of the command set during a correction.

// An uncorrectedRepair is a record of the command set that may keep mistakes of the earlier code.
type uncorrectedRepair struct {
	seq  uint64
	path string // of the doubtful value; "" if the entire state had to be used as it was stored
	why  error
}

// A replayedRepair is a record of the command set, with the replay's encoded states around it.
type replayedRepair struct {
	seq           uint64
	paths         []string
	before, after []byte
}

// nextRepair applies a record of the command set, by repeating its assignments in the corrected
// state. If that might lose the repair or give it to another player, it uses the stored state.
func (c *correction) nextRepair(e *machinelog.Entry) error {
	k, env := c.kind, e.Record
	c.replay.continueAs(0)
	corrected := c.replay.st
	if err := c.replay.next(e); err != nil {
		return err
	}
	stored, err := k.encode(k.value(c.replay.st))
	if err != nil {
		return err
	}
	if env.State.Shape == c.lacking {
		if corrected, err = k.narrowed(corrected, env.State.Shape); err != nil {
			return corrupt(k, c.id, "event", e.Seq, err)
		}
	}
	before, err := k.encode(k.value(corrected))
	if err != nil {
		return err
	}
	paths := edit.Surviving(env.Assigned, env.Payload, stored)
	state, why := k.repeatRepair(paths, stored, before)
	repeated := replayedRepair{e.Seq, edit.Outermost(paths), before, state}
	switch {
	case state != nil && len(k.stateDifferences(state, stored)) == 0: // There is nothing to correct.
		c.listUndos(repeated)
		return nil
	case len(env.Assigned) == 0:
		why = errors.New("it does not list the paths that were assigned")
	case why == nil && k.upcasts(env.Version):
		why = fmt.Errorf("its paths belong to version %s, and a migration may have given the values other places", unpackVersion(env.Version))
	case why == nil:
		corrected, why = k.decode(state)
		if why == nil {
			why = k.valid(k.value(corrected))
		}
	}
	if why != nil {
		c.uncorrected = append(slices.Clip(c.uncorrected), uncorrectedRepair{seq: e.Seq, why: why})
		return nil
	}
	c.listUndos(repeated)
	c.replay.st, c.stale = corrected, true
	return nil
}

// listUndos lists the values by which r may undo an earlier repair. An undo assigns the value that
// the earlier code computed, and so overrides the corrected one. The log does not hold that value,
// so it cannot tell an undo from a second attempt at the repair, and both are listed.
func (c *correction) listUndos(r replayedRepair) {
	for _, path := range r.paths {
		was, now := edit.Value(r.before, path), edit.Value(r.after, path)
		if bytes.Equal(was, now) {
			continue
		}
		c.uncorrected = slices.DeleteFunc(slices.Clone(c.uncorrected), func(u uncorrectedRepair) bool {
			return u.path != "" && covers(path, u.path)
		})
		if seq, value := c.unrepaired(path, was); seq != 0 && !bytes.Equal(value, now) {
			why := fmt.Errorf("%s: it may undo the repair in record %d, and so restore a mistake: without these repairs, the value would be different", path, seq)
			c.uncorrected = append(c.uncorrected, uncorrectedRepair{r.seq, path, why})
		}
	}
	c.repairs = append(c.repairs, r)
}

// unrepaired returns the first of the consecutive repairs that have led to a value at a path, and
// the value before it. The seq is 0 if the value does not come from a repair.
func (c *correction) unrepaired(path string, value []byte) (seq uint64, before []byte) {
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

// repeatRepair is edit.Type.Repeat for the kind's states.
func (k *kind) repeatRepair(paths []string, repaired, state []byte) (_ []byte, err error) {
	defer guard("a method of the state", &err)
	return edit.Type{Normalize: k.reencode}.Repeat(paths, repaired, state)
}
