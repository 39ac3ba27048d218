package retention

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// CompactMachine implements Store.Compact.
func CompactMachine(ctx context.Context, db *core.DB, k *core.Kind, id string, p history.Point) (*report.Compact, error) {
	rep, err := Compact(ctx, db, k, id, p)
	if err != nil {
		return rep, savepoint.Outwardf("compact %s %.60q to %s: %w", k.Name, id, p, err)
	}
	return rep, nil
}

// ReportExpiry implements DB.PreviewExpiry.
func ReportExpiry(ctx context.Context, db *core.DB, purgeAfter time.Duration) (*report.Expiry, error) {
	rep := &report.Expiry{}
	if err := PreviewExpiry(ctx, db, purgeAfter, rep); err != nil {
		return rep, savepoint.Outwardf("preview the expiry: %w", err)
	}
	return rep, nil
}
