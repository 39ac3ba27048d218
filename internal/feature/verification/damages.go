package verification

import (
	"context"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/verification/scrub"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/report"
)

// Damages implements DB.Damages of the root package. It returns the corrupt values that scrubs have
// recorded.
func Damages(ctx context.Context, db *core.DB) ([]report.Damage, error) {
	store, _ := ScrubStore(db)
	all, err := db.Scrub.Damages(ctx, store)
	if err != nil {
		return nil, savepoint.Outwardf("list the corrupt values: %w", err)
	}
	return all, nil
}

// ForgetDamages implements DB.ForgetDamages of the root package. It clears the list of corrupt
// values, and fails if the database is not writable.
func ForgetDamages(ctx context.Context, db *core.DB) error {
	store, _ := ScrubStore(db)
	if err := db.Writable(); err != nil {
		return savepoint.Outwardf("clear the list of corrupt values: %w", err)
	}
	if err := db.Scrub.Forget(ctx, store); err != nil {
		return savepoint.Outwardf("clear the list of corrupt values: %w", err)
	}
	return nil
}

// ScrubStore returns the scrub.Store through which package scrub accesses this database. ok is false
// unless this process has opened a file.
func ScrubStore(db *core.DB) (store scrub.Store, ok bool) {
	e, _ := contract.As[engine.File](db.Engine)
	store = scrub.Store{
		Engine:   e,
		Log:      db.Log,
		Every:    db.Options.ScrubEvery,
		Notes:    db.Notes,
		ReadOnly: db.Options.ReadOnly,
		Rest:     pace.Rest,
		Size: func() int64 {
			size, _ := db.Engine.Size(db.Background) // 0 after an error
			return size.FileBytes
		},
		Split: func(machine string) (kind, id string) {
			kind, id, _ = core.SplitKey(machine)
			return kind, id
		},
		GivenUp: db.GivenUp,
	}
	return store, db.FileEngine() != nil
}
