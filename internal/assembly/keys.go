package assembly

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
)

// KeyUse implements DB.KeyUse of the root package.
func KeyUse(ctx context.Context, db *core.DB) ([]engine.KeyUse, error) {
	return db.Keys(ctx, "count the values under each key in", func(r engine.Rekeyer) ([]engine.KeyUse, error) { return r.KeyUse(ctx) })
}

// Rekey implements DB.Rekey of the root package.
func Rekey(ctx context.Context, db *core.DB) ([]engine.KeyUse, error) {
	// The result must be complete even if ctx has ended the wait for the backup.
	return db.Keys(context.WithoutCancel(ctx), "encrypt", func(r engine.Rekeyer) ([]engine.KeyUse, error) {
		file := encryptedFile(db)
		if file != nil {
			if err := db.Backup.RetireKeys(ctx, db.Notes, file); err != nil {
				return nil, err
			}
		}
		use, err := r.Rekey(ctx)
		if err == nil {
			err = db.Outside.Renew()
		}
		if err == nil && file != nil {
			err = db.Backup.AwaitRelease(ctx, db.Notes, file)
		}
		return use, err
	})
}
