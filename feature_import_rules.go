package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// The moves of an export may have been played under other rules than the importing release has. As
// in the original database, each stored state then takes the place of the replay before it.

// A rejectedMove is an exported move that Apply now rejects, or that leads to another phase. The
// records from there to the next stored state are imported without being applied.
type rejectedMove struct{ error }

func (m rejectedMove) Unwrap() []error { return []error{m.error, ErrProgram} }

func isRejectedMove(err error) bool { return errors.As(err, new(rejectedMove)) }

// reject returns err, the failure of record seq. If that is an exported move, reject notes it in
// Record.Unknown, so that the next attempt stores the record as it is.
func (d importer) reject(seq uint64, err error) error {
	if r := d.r; r.History && r.Name != replacedName && d.m.kind.replaysApply() {
		r.Unknown = rejectedMove{fmt.Errorf("no stored state follows record %d: %w; if a rule has changed, keep the old one in a branch on Meta.Version", seq, err)}
		r.Differs = d.sharesRules(r.Version)
	}
	return err
}

// sharesRules reports whether verification expects the kind's Apply to reproduce the states of a version.
func (d importer) sharesRules(version uint64) bool {
	k := d.m.kind
	return version == 0 || k.sameRules(version) && !k.upcasts(version)
}

// continueFrom makes the state in s the machine's state, because a load would start from it. If the
// replay has reached another one, the snapshots that were computed on the way are false, and removed.
func (d importer) continueFrom(ctx context.Context, s *record.Snapshot) error {
	k, r := d.m.kind, d.r
	replayed, rejected := r.Unknown == nil, isRejectedMove(r.Unknown)
	st, enc, err := d.stateOf(d.seq, s.Version, s.State)
	if err != nil {
		return err
	}
	readable := r.Unknown == nil
	differs := replayed && readable && k.replaysApply() && !k.hasValues(d.m.live, enc)
	if differs || rejected {
		r.Differs = differs && d.sharesRules(d.h.Version)
		if err := d.dropSnapshotsAfter(ctx, r.Confirmed); err != nil {
			return err
		}
	}
	d.setSnapshotState(st, enc)
	if !readable {
		return nil
	}
	return d.sumHead(enc)
}

// declareImportedRules declares that the kind's records up to now, or up to the given time if that is
// later, may follow other rules. An export does not say whether a rollback has declared that.
func (db *DB) declareImportedRules(ctx context.Context, k *kind, upTo int64) error {
	return kindnote.RollbackTime.Of(k.stored).Update(ctx, db.notes, func(declared *int64) error {
		if *declared < upTo {
			*declared = max(upTo, micros(db.opt.Now()))
		}
		return nil
	})
}
