package core

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file keeps a machine's latest state from depending on moves that Kind.ReplaysFrom gives up.

type importKey struct{}

// ForImport returns a context for the writes of an import. They may load a machine in the middle of
// its log, before the stored state that takes the place of the replay.
func ForImport(ctx context.Context) context.Context {
	return context.WithValue(ctx, importKey{}, true)
}

// checkGivenUp fails if r, the latest state of a machine with the head h, was computed from moves
// that the kind gives up, and no digest confirms the result.
func (db *DB) checkGivenUp(ctx context.Context, at Address, r *LoadedState, h *record.Head) error {
	k := at.Kind
	if k.ReplaysFrom == (savepoint.Version{}) || h.Deleted || ctx.Value(importKey{}) != nil {
		return nil
	}
	log := db.LogOf(k, at.ID)
	version := h.Version
	if !k.GivesUp(version) { // A release with a branch may have played on without a snapshot.
		first, _, err := log.Record(ctx, r.FirstApplied)
		if IsOutage(err) {
			return WrapEngineError(k, at.ID, err)
		}
		if first.Name == "" || !k.GivesUp(first.Version) { // A mirror may have replaced the record.
			return nil
		}
		version = first.Version
	}
	if h.StateSeq == r.Seq && log.MatchSum(ctx, r.Seq, r.State, h.Version, h.State) == SumEqual {
		r.givenUp = true
		return nil
	}
	why := fmt.Errorf("version %s stored no snapshot after its last moves, and Kind.ReplaysFrom gives up their replay: "+
		"call Store.Snapshot in a release that has their rules, because they cannot be confirmed if %w",
		savepoint.UnpackVersion(version), errs.ErrContradicted)
	return &savepoint.ProgramError{Kind: k.Name, ID: at.ID, Part: "state", Seq: r.Seq, Why: why}
}

// checkReplaceable fails if a load could not do without the snapshot at seq, because the kind gives
// up the replay of the move before it.
func (d *Draft) checkReplaceable(ctx context.Context, seq uint64) error {
	m := d.Machine
	k := m.Kind
	if k.ReplaysFrom == (savepoint.Version{}) || seq != d.Head.Snapshot || d.Head.Recorded {
		return nil
	}
	e, _, err := d.DB.LogOf(k, m.ID).Record(ctx, seq)
	if e.Name != "" && e.Name != record.Replaced && !e.Recorded() && k.GivesUp(e.Version) {
		return fmt.Errorf("the latest state depends on snapshot %d, because Kind.ReplaysFrom gives up the moves before it: keep it until the machine has a later one", seq)
	}
	return WrapEngineError(k, m.ID, err)
}
