package erasure

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

// PreviewRedaction returns the paths of the state's fields that [Redact] would change and keep, or the
// reason for which it would refuse. It takes no lock and stores nothing, so the records must not be
// archived.
func PreviewRedaction(ctx context.Context, db *core.DB, k *core.Kind, id string, what Redaction) (result repair.Result, err error) {
	what.Seqs = slices.Compact(slices.Sorted(slices.Values(what.Seqs)))
	if len(what.Seqs) == 0 {
		return result, nil
	}
	err = db.LogOf(k, id).RetryOvertaken(ctx, func() error {
		r := redactor{db: db, Upcaster: core.Upcaster{Kind: k, ID: id}, Redaction: what, previews: true}
		r.answers = &answers{bySeq: map[uint64]answer{}}
		r.first = what.Seqs[0]
		return r.whileReading(ctx, func() (err error) {
			result, err = r.preview(ctx)
			return err
		})
	})
	if err != nil {
		return result, savepoint.Outwardf("redact %s %.60q: %w", k.Name, id, err)
	}
	return result, nil
}

// preview is one attempt of PreviewRedaction.
func (r *redactor) preview(ctx context.Context) (result repair.Result, _ error) {
	if err := r.checkRequest(); err != nil {
		return result, err
	}
	if err := r.log().RetryPruned(ctx, func() error { return r.readHeadAndSnapshots(ctx) }); err != nil {
		return result, err
	}
	if err := r.checkRecords(ctx); err != nil {
		return result, err
	}
	replay, err := r.editAndReplay(ctx)
	if err != nil {
		return result, err
	}
	return repair.Result{Paths: replay.effects.Changed(), Kept: r.kept}, nil
}
