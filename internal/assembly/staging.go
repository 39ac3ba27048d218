package assembly

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// Stage calls fn with a copy of the database. If fn succeeds and has changed the copy, Stage
// replaces the database's file with the copy and closes db. This is safe for three reasons:
//   - db keeps its file locked throughout, so no write by another process can be lost.
//   - The copy is in a temporary directory beside the file. If the process is killed, the next
//     import or backup there removes it.
//   - The copy is closed, and therefore durable, before one rename puts it in place of the file.
func Stage(ctx context.Context, db *core.DB, o config.Options, fn func(staged *core.DB) (changed bool, err error)) error {
	path, err := filepath.EvalSymlinks(db.Path)
	if err != nil {
		return err
	}
	dir, err := atomicfile.NewTempDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Remove() // if this fails, the directory is removed later, as after a killed process
	temp := filepath.Join(dir.Path, filepath.Base(path))

	changed := false
	staged, err := openCopy(ctx, db, temp, o)
	if err == nil {
		changed, err = fn(staged)
		err = errors.Join(err, Shutdown(context.WithoutCancel(ctx), staged))
	}
	if err != nil {
		if size, _ := db.Engine.Size(context.Background()); db.OpenReport.Created && size.Machines == 0 {
			_ = closeWith(db, func() error { return os.Remove(path) }) // an empty file does no harm
		}
		return err
	}
	if !changed {
		return nil
	}
	info, err := os.Stat(path)
	if err == nil {
		err = os.Chmod(temp, info.Mode().Perm())
	}
	if err == nil {
		err = atomicfile.InDir(filepath.Dir(path), func() error {
			return closeWith(db, func() error { return os.Rename(temp, path) })
		})
	}
	if err != nil {
		return fmt.Errorf("replace %s with its modified copy: %w", path, err)
	}
	return nil
}

// openCopy copies the database to path and opens the copy. The copy is going to replace db. So,
// unlike other copies, it owns the same keys, archive segments and mirrored snapshots as db.
func openCopy(ctx context.Context, db *core.DB, path string, o config.Options) (*core.DB, error) {
	if _, err := db.BackupFile(ctx, path); err != nil {
		return nil, err
	}
	o.Admin = false
	staged, err := Open(exchange.WithScratch(context.Background()), path, &o, db.Doc)
	if err != nil {
		return nil, err
	}
	staged.Cleaner.Abandon()
	// Open has mistaken the copy for a restored backup.
	if err := staged.Projections.CopyTimeline(ctx, db.Projections); err != nil {
		return nil, errors.Join(err, Close(staged))
	}
	if err := staged.Claim.Succeed(ctx, staged.Notes, &db.Claim, path); err != nil {
		return nil, errors.Join(err, Close(staged))
	}
	claimKeys(staged)
	return staged, nil
}

// closeWith calls discard, which replaces or removes the database's file, and closes the database.
func closeWith(db *core.DB, discard func() error) error {
	db.Cleaner.Abandon()
	if runtime.GOOS == "windows" { // discard fails there while any process has the file open
		if err := Close(db); err != nil {
			return err
		}
		return discard()
	}
	if err := db.Pause(context.Background(), discard); err != nil {
		return err
	}
	_ = Close(db) // it may report that the file is gone
	return nil
}
