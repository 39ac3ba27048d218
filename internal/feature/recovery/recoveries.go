package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Recoveries implements Store.Recoveries: it yields the recoveries in a machine's log, oldest
// first. It skips gaps, and stops after an error.
func Recoveries(ctx context.Context, db *core.DB, k *core.Kind, id string, yield func(savepoint.Recovery, error) bool) {
	_, err := db.AwaitDurable(ctx, k, id)
	if err == nil {
		err = db.PagesOf(k, id, core.EventRange{}).Each(ctx, func(e *core.LogEntry) error {
			if e.Gap != nil || e.Envelope.Reason != record.Restored {
				return nil
			}
			rep, err := history.ReportOf(&e.Envelope)
			r := savepoint.Recovery{Meta: core.MetaOf(k, id, e.Seq, e.Pos, &e.Envelope), Report: rep}
			if err != nil {
				yield(r, fmt.Errorf("decode the recovery report in record %d: %w", e.Seq, err))
				return engine.Stop
			}
			r.Meta.Report = ""
			return core.StopUnless(yield(r, nil))
		})
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(savepoint.Recovery{}, savepoint.Outwardf("list the recoveries of %s %.60q: %w", k.Name, id, err))
	}
}
