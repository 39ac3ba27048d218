package savepoint

import (
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
)

// An uncorrectedRepair is a record of the command set whose state a correction has had to use as it
// was stored, with any mistakes of the earlier code.
type uncorrectedRepair struct {
	seq uint64
	why error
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
	state, err := k.encode(k.value(corrected))
	if err != nil {
		return err
	}
	state, why := k.repeatRepair(edit.Surviving(env.Assigned, env.Payload, stored), stored, state)
	switch {
	case state != nil && len(k.stateDifferences(state, stored)) == 0: // There is nothing to correct.
		return nil
	case len(env.Assigned) == 0:
		why = errors.New("it does not list the paths that were assigned")
	case why == nil && k.upcasts(env.Version):
		why = fmt.Errorf("its paths belong to version %s, and a migration may have given the values other places", unpackVersion(env.Version))
	case why == nil:
		if corrected, why = k.decode(state); why == nil {
			why = k.valid(k.value(corrected))
		}
	}
	if why != nil {
		c.uncorrected = append(slices.Clip(c.uncorrected), uncorrectedRepair{e.Seq, why})
		return nil
	}
	c.replay.st, c.stale = corrected, true
	return nil
}

// repeatRepair is edit.Type.Repeat for the kind's states.
func (k *kind) repeatRepair(paths []string, repaired, state []byte) (_ []byte, err error) {
	defer guard("a method of the state", &err)
	return edit.Type{Normalize: k.reencode}.Repeat(paths, repaired, state)
}

// reportUncorrected names the repairs that have kept the replay from correcting the latest state.
func (r *rebuilder) reportUncorrected() {
	var seqs []uint64
	for _, u := range r.uncorrected {
		seqs = append(seqs, u.seq)
		r.rep.Uncorrected = append(r.rep.Uncorrected, fmt.Sprintf("record %d: %v", u.seq, u.why))
	}
	if seqs != nil { // The reasons are not logged, because a path may contain a name.
		r.db.log.Warn("Rebuild could not correct a machine, because a repair by the command set cannot be repeated in the corrected state: mistakes from before that repair remain, so check the machine and correct it with set",
			"kind", r.kind.name, "id", r.id, "records", seqs)
	}
}
