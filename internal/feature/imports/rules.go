package imports

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The moves of an export may have been played under other rules than the importing release has. As
// in the original database, each stored state then takes the place of the replay before it.

// A rejectedMove is an exported move that Apply now rejects, or that leads to another phase. The
// records from there to the next stored state are imported without being applied.
type rejectedMove struct{ error }

func (m rejectedMove) Unwrap() []error { return []error{m.error, savepoint.ErrProgram} }

func isRejectedMove(err error) bool { return errors.As(err, new(rejectedMove)) }

// rulesMayDiffer reports whether the record comes from an export, and its kind has rules in Apply.
func (d importer) rulesMayDiffer() bool { return d.r.History && d.Machine.Kind.ReplaysApply() }

// reject returns err, the failure of record seq. If that is an exported move, reject notes it in
// Record.Unknown, so that the next attempt stores the record as it is.
func (d importer) reject(seq uint64, err error) error {
	if r := d.r; d.rulesMayDiffer() && r.Name != record.Replaced {
		r.Unknown = rejectedMove{fmt.Errorf("no stored state follows record %d: %w; %s", seq, err, keepRuleAdvice)}
		r.Differs = true
	}
	return err
}

const keepRuleAdvice = "if a rule has changed, keep the old one in a branch on Meta.Version"

// continueFrom makes the state in s the machine's state, because a load would start from it. If the
// replay has reached another one, the snapshots that were computed on the way are false, and
// removed.
func (d importer) continueFrom(ctx context.Context, s *record.Snapshot) error {
	k, r := d.Machine.Kind, d.r
	replayed, rejected := r.Unknown == nil, isRejectedMove(r.Unknown)
	st, enc, err := d.stateOf(d.Seq, s.Version, s.State)
	if err != nil {
		return err
	}
	readable := r.Unknown == nil
	differs := replayed && readable && k.ReplaysApply() && !k.HasValues(d.Machine.Live, enc)
	if differs || rejected {
		d.DoubtSumsAfter(r.Confirmed)
		r.Differs = differs
		r.OtherRules = !k.SameRules(d.Head.Version) || k.Upcasts(d.Head.Version)
		if err := d.DropSnapshotsBetween(ctx, r.Confirmed, d.Seq); err != nil {
			return err
		}
	} else if k.GivesUp(d.Head.Version) && !d.Head.Recorded { // A difference may have vanished.
		if err := d.DropSnapshotsBetween(ctx, r.Confirmed, d.Seq); err != nil {
			return err
		}
	}
	d.SetSnapshotState(st, enc)
	if !readable {
		return nil
	}
	if differs || rejected {
		if err := d.checkStoredPhase(); err != nil {
			return err
		}
	}
	return d.SumHead(enc)
}

// checkStoredPhase sets Record.Unknown if the state is not in the phase of the head, so that the
// import fails unless a later state is. Another version may have its own names for the phases.
func (d importer) checkStoredPhase() error {
	k := d.Machine.Kind
	if d.Head.Version != k.PackedVersion || d.Head.Deleted {
		return nil
	}
	phase, err := k.PhaseOf(d.Value())
	if err == nil && phase != d.Head.Phase {
		d.r.Unknown = rejectedMove{fmt.Errorf("record %d ends in phase %q, but its stored state is in phase %q: import the unchanged export with the release that wrote it, and rename phases in a state migration",
			d.Seq, d.Head.Phase, phase)}
	}
	return err
}

// dropComputedSnapshots removes the snapshots that the import has computed before an exported
// record with a full state. That state may be a copy of an earlier one, as in an undo or a
// rollback. Reads of the past compare the two, but only if no snapshot lies between, and they trust
// every snapshot. The same goes for the first recorded state after unrecorded events.
func (d importer) dropComputedSnapshots(ctx context.Context, version uint64) error {
	r := d.r
	endsReplay := r.Name == record.Replaced || (d.recorded() && !d.Head.Recorded)
	if !endsReplay || !d.rulesMayDiffer() {
		return nil
	}
	d.DoubtSumsAfter(r.Confirmed)
	if d.Head.Snapshot <= r.Confirmed || d.upgrades(version) {
		return nil
	}
	return d.DropSnapshotsBetween(ctx, r.Confirmed, d.Seq+1)
}

// copiesFewerFields reports whether env is a copy of an earlier state that was made by a release
// with fewer fields. enc is its state with all fields. Such a record keeps its payload, because an
// export has no shapes, and so nothing else shows that the copy may differ in those fields.
func (d importer) copiesFewerFields(env *record.Envelope, enc []byte) bool {
	_, _, copied := history.CopiedFrom(d.Seq+1, env)
	return copied && d.rulesMayDiffer() && history.LacksFields(env.Payload, enc)
}
