package savepoint

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// stage implements the Stage method of [bridge.Import]. It calls fn with a copy of the database. If
// fn succeeds and has changed the copy, stage replaces the database's file with the copy and closes
// db. This is safe for three reasons:
//   - db keeps its file locked throughout, so no write by another process can be lost.
//   - The copy is in a temporary directory beside the file. If the process is killed, the next
//     import or backup there removes it.
//   - The copy is closed, and therefore durable, before one rename puts it in place of the file.
func (db *DB) stage(ctx context.Context, o Options, fn func(staged any) (changed bool, err error)) error {
	path, err := filepath.EvalSymlinks(db.path)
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
	staged, err := db.openCopy(ctx, temp, o)
	if err == nil {
		changed, err = fn(staged)
		err = errors.Join(err, staged.Shutdown(context.WithoutCancel(ctx)))
	}
	if err != nil {
		if size, _ := db.eng.Size(context.Background()); db.report.Created && size.Machines == 0 {
			_ = db.closeWith(func() error { return os.Remove(path) }) // an empty file does no harm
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
			return db.closeWith(func() error { return os.Rename(temp, path) })
		})
	}
	if err != nil {
		return fmt.Errorf("replace %s with its modified copy: %w", path, err)
	}
	return nil
}

// openCopy copies the database to path and opens the copy. The copy is going to replace db. So,
// unlike other copies, it owns the same keys, archive segments and mirrored snapshots as db.
func (db *DB) openCopy(ctx context.Context, path string, o Options) (*DB, error) {
	if _, err := db.BackupFile(ctx, path); err != nil {
		return nil, err
	}
	o.Admin = false
	staged, err := OpenContext(bridge.WithScratch(context.Background()), path, &o)
	if err != nil {
		return nil, err
	}
	if err := staged.projections.CopyTimeline(ctx, db.projections); err != nil { // Open has mistaken the copy for a restored backup.
		return nil, errors.Join(err, staged.Close())
	}
	if err := staged.claim.Succeed(ctx, staged.notes, &db.claim, path); err != nil {
		return nil, errors.Join(err, staged.Close())
	}
	staged.claimKeys()
	return staged, nil
}

// closeWith calls discard, which replaces or removes the database's file, and closes the database.
func (db *DB) closeWith(discard func() error) error {
	if runtime.GOOS == "windows" { // discard fails there while any process has the file open
		if err := db.Close(); err != nil {
			return err
		}
		return discard()
	}
	if err := db.Pause(context.Background(), discard); err != nil {
		return err
	}
	_ = db.Close() // it may report that the file is gone
	return nil
}
