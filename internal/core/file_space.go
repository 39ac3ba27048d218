package core

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// Buckets reports how the engine's space is used, or returns ErrUnsupported if the engine cannot
// tell. It implements DB.Buckets of the root package.
func (db *DB) Buckets(ctx context.Context) (engine.Usage, error) {
	if db.Closed.Load() {
		return engine.Usage{}, savepoint.ErrClosed
	}
	u, err := db.Engine.Buckets(ctx)
	if err != nil {
		return engine.Usage{}, savepoint.Outwardf("buckets of %s: %w", db.Path, err)
	}
	return u, nil
}

// diskMargin is the free space that optional data leaves for the writes in the queue and the journal.
const diskMargin = 16 << 20

// diskLacks reports whether the file's disk has no room for optional data of the given size. In a
// deletion, that data would use up the reserve that keeps deletions working on a full disk.
func (db *DB) diskLacks(bytes int64) bool {
	if db.FileEngine() == nil {
		return false
	}
	size, err := db.Engine.Size(db.CommitContext)
	return err == nil && size.DiskBytes > 0 && size.DiskFree < 2*bytes+diskMargin
}

// Vacuum reclaims free space, by replacing the file with a compact copy. It implements DB.Vacuum of
// the root package.
func (db *DB) Vacuum(ctx context.Context) (engine.VacuumReport, error) {
	if db.Closed.Load() {
		return engine.VacuumReport{}, savepoint.ErrClosed
	}
	if err := db.Callbacks.CheckAlone(); err != nil {
		return engine.VacuumReport{}, savepoint.Outwardf("vacuum: %w", err)
	}
	v, ok := contract.As[engine.File](db.Engine)
	if !ok {
		return engine.VacuumReport{}, fmt.Errorf("%w: vacuum: the database is not in a file",
			savepoint.ErrUnsupported)
	}
	if err := db.File.CheckReplaceable(); err != nil && db.HasFile() && !db.Options.ReadOnly {
		return engine.VacuumReport{}, savepoint.Outwardf("vacuum: %w", err)
	}
	ctx, cancel := db.Tasks.Bind(ctx)
	defer cancel(nil)
	report, err := v.Vacuum(ctx, db.Options.BackupRate)
	if err == nil {
		db.ClaimNewFile()
	}
	return report, savepoint.Outward(err)
}

// ClaimNewFile records that the file with which a vacuum has replaced the database's file is the
// original, and not a copy. It logs a failure. After an automatic vacuum, the engine holds up
// backups and its own Close until ClaimNewFile returns. Waiting for a commit is safe, because
// commits wait for neither.
func (db *DB) ClaimNewFile() {
	if err := db.Claim.ClaimNewFile(context.Background(), db.Notes); err != nil {
		db.Log.Warn("cannot record that the file written by Vacuum is the original database: do not move it before it is next opened, or Purge will treat it as a copy and leave its data in the key store, archive and mirrors",
			"path", db.Path, "error", err)
	}
}
