package registration

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/verification"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/report"
)

// The command rollback leaves a kind alone if both releases have the same version and types. This
// file looks for functions that have changed nevertheless. If it misses a changed rule, the
// snapshots of Close still keep the states as they were played.

const (
	replayedMachines = 16
	replayedRecords  = 256 // of each, and those since the snapshot before them
)

// agrees reports whether k computes the stored phases, labels and states of a sample of machines.
func agrees(ctx context.Context, db *core.DB, k *core.Kind) bool {
	c := &checker{db: db}
	ids, _ := c.sample(ctx, k)
	for _, id := range ids {
		h, want, _ := c.listedAs(ctx, k, id)
		if want.Phase != h.Phase || (h.Labels != nil && !slices.Equal(want.Labels, h.Labels)) {
			return false
		}
	}
	if !k.ReplaysApply() {
		return true
	}
	last, err := db.Catalog.LastPosition(ctx)
	if err != nil {
		return false
	}
	recent, _ := k.Catalog.WrittenBetween(ctx, last-min(last, candidates), last) // Not every engine can tell.
	ids = slices.Concat(recent.IDs[max(0, len(recent.IDs)-replayedMachines):], ids)
	for i, id := range ids[:min(len(ids), replayedMachines)] {
		if !slices.Contains(ids[:i], id) && replaysDifferently(ctx, db, k, id) {
			return false
		}
	}
	return true
}

// replaysDifferently reports whether k fails to reproduce the latest moves of a machine.
func replaysDifferently(ctx context.Context, db *core.DB, k *core.Kind, id string) bool {
	stored, _, err := db.LogOf(k, id).ReadHead(ctx)
	if err != nil {
		return false
	}
	v := verification.Verifier{DB: db, Kind: k, Report: &report.Verify{Kind: k.Name, ID: id}}
	err = parallel.Contain(func() error {
		return db.Callbacks.Run(func() error {
			return v.VerifySpans(ctx, []verification.Span{{After: stored.Seq - min(stored.Seq, replayedRecords), To: stored.Seq}})
		})
	})
	return len(v.Report.Divergences) > 0 || core.IsProgramError(err)
}
