package retention

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// PreviewExpiry implements DB.PreviewExpiry: it lists what RetentionPolicy.PurgeAfter would delete
// if its value were purgeAfter. If that is 0, each kind's own value applies.
func PreviewExpiry(ctx context.Context, db *core.DB, purgeAfter time.Duration) (*report.Expiry, error) {
	rep := &report.Expiry{}
	if err := previewExpiry(ctx, db, purgeAfter, rep); err != nil {
		return rep, savepoint.Outwardf("preview the expiry: %w", err)
	}
	return rep, nil
}

func previewExpiry(ctx context.Context, db *core.DB, purgeAfter time.Duration, rep *report.Expiry) error {
	if err := db.Callbacks.Check(); err != nil { // The workers could not detect a nested call.
		return err
	}
	kinds, err := db.KindInfos(ctx)
	if err != nil {
		return err
	}
	limited := purgeAfter > 0 || db.Options.Retention.PurgeAfter > 0
	for i := range kinds {
		k := db.Kinds.FindOrStub(kinds[i].Name)
		final, err := k.Catalog.StoredFinal(ctx)
		if err != nil {
			return err
		}
		limit := cmp.Or(purgeAfter, k.Retention.PurgeAfter)
		lacksTypes := db.Kinds.StoreOf(k.Name) == nil || k.Untyped()
		lacksFinalPhases := db.Options.ReadOnly && len(k.Final) == 0 && len(final) > 0
		switch {
		case lacksTypes, lacksFinalPhases:
			rep.Skipped = append(rep.Skipped, k.Name)
		case limit > 0 && k.Retention.PurgeAfter >= 0:
			limited = true
			if err := db.Retainer.Preview(ctx, k.Catalog, limit, retained{db, k}, rep); err != nil {
				return err
			}
		}
	}
	if !limited && len(rep.Skipped) < len(kinds) {
		return errors.New("Retention.PurgeAfter (PURGE_AFTER_DAYS) is not set: specify the age to try")
	}
	return nil
}
