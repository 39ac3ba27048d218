package assembly

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// KeyUse implements DB.KeyUse of the root package.
func KeyUse(ctx context.Context, db *core.DB) ([]engine.KeyUse, error) {
	return keyedEngine(ctx, db, "count the values under each key in", func(r engine.Rekeyer) ([]engine.KeyUse, error) { return r.KeyUse(ctx) })
}

// Rekey implements DB.Rekey of the root package.
func Rekey(ctx context.Context, db *core.DB) ([]engine.KeyUse, error) {
	// The result must be complete even if ctx has ended the wait for the backup.
	return keyedEngine(context.WithoutCancel(ctx), db, "encrypt", func(r engine.Rekeyer) ([]engine.KeyUse, error) {
		file := encryptedFile(db)
		if file != nil {
			if err := db.Backup.RetireKeys(ctx, db.Notes, file); err != nil {
				return nil, err
			}
		}
		use, err := r.Rekey(ctx)
		if err == nil {
			err = db.OutsideKeys.Renew()
		}
		if err == nil && file != nil {
			err = db.Backup.AwaitRelease(ctx, db.Notes, file)
		}
		return use, err
	})
}

// keyedEngine calls call, and adds the keys that only the backup needs to its result.
func keyedEngine(ctx context.Context, db *core.DB, doing string, call func(engine.Rekeyer) ([]engine.KeyUse, error)) ([]engine.KeyUse, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	r, ok := contract.As[engine.Rekeyer](db.Engine)
	if !ok {
		return nil, savepoint.Outwardf("%s %s: %w: the engine does not support encryption", doing, db.Path, savepoint.ErrUnsupported)
	}
	use, err := call(r)
	if err == nil {
		use, err = db.Backup.AddRetiredKeys(ctx, db.Notes, use)
	}
	if err != nil {
		return nil, savepoint.Outwardf("%s %s: %w", doing, db.Path, err)
	}
	return use, nil
}
