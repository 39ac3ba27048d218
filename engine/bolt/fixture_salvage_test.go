package bolt_test

import (
	"context"

	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/salvage"
)

func init() {
	bolt.SalvageFile = func(ctx context.Context, from, to string, o bolt.SalvageOptions) (bolt.SalvageReport, error) {
		r, err := salvage.File(ctx, from, to, &salvage.Options{Encryption: o.Keys, Logger: o.Logger})
		if err != nil {
			return bolt.SalvageReport{}, err
		}
		report := bolt.SalvageReport{Tree: r.Tree}
		for _, m := range r.Damaged {
			report.Damaged = append(report.Damaged, struct{ Head, Newest bool }{m.Head, m.Newest})
		}
		return report, nil
	}
}
