package bolt_test

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/salvage"
)

func init() {
	bolt.SalvageFile = func(ctx context.Context, from, to string, o bolt.SalvageOptions) (*engine.SalvageReport, error) {
		return salvage.File(ctx, from, to, &salvage.Options{Encryption: o.Keys, Logger: o.Logger})
	}
}
