package assembly

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// KeyUse implements DB.KeyUse of the root package. It reports how much of the file is encrypted
// with each key.
func KeyUse(ctx context.Context, db *core.DB) ([]engine.KeyUse, error) {
	count := func(r engine.File) ([]engine.KeyUse, error) { return r.KeyUse(ctx) }
	return keyedEngine(ctx, db, "count the values under each key in", count)
}

// Rekey implements DB.Rekey of the root package. It encrypts all data in the file with the current
// key, and returns the use of the keys afterwards.
func Rekey(ctx context.Context, db *core.DB) ([]engine.KeyUse, error) {
	rekey := func(r engine.File) ([]engine.KeyUse, error) {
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
	}
	// The result must be complete even if ctx has ended the wait for the backup.
	return keyedEngine(context.WithoutCancel(ctx), db, "encrypt", rekey)
}

// keyedEngine calls call, and adds the keys that only the backup needs to its result.
func keyedEngine(ctx context.Context, db *core.DB, doing string, call func(engine.File) ([]engine.KeyUse, error)) ([]engine.KeyUse, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	r, ok := contract.As[engine.File](db.Engine)
	if !ok {
		return nil, savepoint.Outwardf("%s %s: %w: the engine does not support encryption",
			doing, db.Path, savepoint.ErrUnsupported)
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

// resumeRekey requests the full copy that the continuous backup still lacks if an earlier process
// ended soon after Rekey.
func resumeRekey(db *core.DB) {
	if file := encryptedFile(db); file != nil {
		if _, err := db.Backup.ReleaseKeys(db.Background, db.Notes, file); err != nil {
			db.Log.Warn("cannot find out whether the continuous backup needs replaced encryption keys: keep them, and call Rekey again",
				"error", err)
		}
	}
}

// encryptedFile returns the database's file if it is encrypted and was opened for writing, and nil
// otherwise.
func encryptedFile(db *core.DB) boltbridge.File {
	if db.Options.Encryption == nil || db.Options.ReadOnly || db.OpenReport.ReadOnly != nil {
		return nil
	}
	return db.FileEngine()
}
