package erasure

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// PreviewRedaction returns the paths of the state's fields that [Redact] would change, or the reason
// for which it would refuse. It takes no lock and stores nothing, so the records must not be archived.
func PreviewRedaction(ctx context.Context, db *core.DB, k *core.Kind, id string, what Redaction) (paths []string, err error) {
	what.Seqs = slices.Compact(slices.Sorted(slices.Values(what.Seqs)))
	for n := 1; len(what.Seqs) > 0; n++ {
		r := redactor{db: db, Upcaster: core.Upcaster{Kind: k, ID: id}, Redaction: what, previews: true}
		r.answers = &answers{bySeq: map[uint64]answer{}}
		r.first = what.Seqs[0]
		if paths, err = r.preview(ctx); !core.ReadAgain(ctx, n, err) {
			break
		}
	}
	if err != nil {
		return nil, savepoint.Outwardf("redact %s %.60q: %w", k.Name, id, err)
	}
	return paths, nil
}

// preview is one attempt of PreviewRedaction.
func (r *redactor) preview(ctx context.Context) ([]string, error) {
	if err := r.checkRequest(); err != nil {
		return nil, err
	}
	if err := r.log().RetryPruned(ctx, func() error { return r.readHeadAndSnapshots(ctx) }); err != nil {
		return nil, err
	}
	if err := r.readRecords(ctx); err != nil {
		return nil, r.log().Explain(ctx, r.stored.version(), err)
	}
	if err := r.edit(r.Seqs); err != nil {
		return nil, r.refusal(err)
	}
	replay, err := r.startReplay()
	if err != nil {
		return nil, err
	}
	if err := replay.finishOrRefuse(ctx); err != nil {
		return nil, err
	}
	return replay.effects.Changed(), nil
}
