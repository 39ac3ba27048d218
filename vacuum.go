package savepoint

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

// Vacuum shrinks the database file by reclaiming the free space left by removed machines and
// records, which is otherwise only reused by later writes. Stats.FileFree shows in advance how much
// can be reclaimed.
//
// Vacuum also drops the compression dictionaries that no snapshot uses, which may contain text of
// purged or redacted machines. It does not compress anything again, so a dictionary stays for as
// long as one snapshot needs it.
//
// Vacuum copies the contents to a new file next to the old one, so it needs enough free disk space
// for that copy. It renames the new file once it is complete and verified. Options.BackupRate
// limits the copy rate. Reads and writes continue during the copy, including reads that take
// minutes. Writes block for a few milliseconds at the end; the report includes that time. Under
// full load they also slow down for up to a second before that, and Vacuum fails if it cannot keep
// up with them. The old file occupies its space for as long as any process has it open.
//
// The file must not have other hard links. In a container, mount the file's directory and not the
// file: a mount point cannot be replaced, so Vacuum returns an error before it copies anything.
//
// After an error, the old file remains in use. The exception is an error that matches ErrStopped:
// the new file is complete and in use, but the disk has not confirmed the rename, and nothing more
// is written until the database is reopened. A crash leaves either the old file or the new one,
// intact.
//
// Other errors are ErrDiskFull (returned before anything is written if the space is known to be
// insufficient), ErrReadOnly, and ErrUnsupported if the database is not in a file or the system
// cannot replace an open file (Windows). Vacuum and backups wait for each other to finish.
func (db *DB) Vacuum(ctx context.Context) (engine.VacuumReport, error) {
	if db.closed.Load() {
		return engine.VacuumReport{}, ErrClosed
	}
	if err := db.callbacks.CheckAlone(); err != nil {
		return engine.VacuumReport{}, outwardf("vacuum: %w", err)
	}
	v, ok := contract.As[engine.Vacuumer](db.eng)
	if !ok {
		return engine.VacuumReport{}, fmt.Errorf("%w: vacuum: the database is not in a file", ErrUnsupported)
	}
	if err := db.file.CheckReplaceable(); err != nil && db.hasFile() && !db.opt.ReadOnly {
		return engine.VacuumReport{}, outwardf("vacuum: %w", err)
	}
	ctx, cancel := db.tasks.Bind(ctx)
	defer cancel(nil)
	report, err := v.Vacuum(ctx, db.opt.BackupRate)
	if err == nil {
		db.claimNewFile()
	}
	return report, outward(err)
}

// vacuumAtOpen runs Vacuum if the free space reaches the threshold in Options.VacuumAtOpen.
func (db *DB) vacuumAtOpen(ctx context.Context) error {
	size, err := db.eng.Size(ctx)
	if err != nil || size.FileFree < minVacuumed || float64(size.FileFree) < db.opt.VacuumAtOpen*float64(size.FileBytes) {
		return nil
	}
	_, err = db.Vacuum(ctx)
	return err
}

// minVacuumed is the minimum free space, in bytes, for which Open starts a vacuum.
const minVacuumed = 4 << 20
