package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// BackupFile flushes the earlier writes, and writes a consistent copy of the database to path. It
// implements DB.BackupFile of the root package.
func (db *DB) BackupFile(ctx context.Context, path string) (engine.BackupReport, error) {
	b, err := db.backuper()
	if err != nil {
		return engine.BackupReport{}, err
	}
	if path == "" {
		return engine.BackupReport{}, errors.New("savepoint: backup: the path is empty: name a file")
	}
	if err := db.Callbacks.CheckAlone(); err != nil {
		return engine.BackupReport{}, savepoint.Outwardf("backup: %w", err)
	}
	if db.Writable() == nil {
		// Flush so that the copy includes the writes of Go. Any that fail report the error through
		// their Acks.
		_ = db.FlushUnchecked(ctx)
	}
	ctx, cancel := db.Tasks.Bind(ctx)
	defer cancel(nil)
	report, err := b.Backup(ctx, path, engine.BackupOptions{Rate: db.Options.BackupRate})
	if err == nil {
		db.Metrics.backup.Store(report.Time.UnixMicro())
	} else if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return report, savepoint.Outward(err)
}

// BackupTo is like [DB.BackupFile], but writes the copy to w, by way of a temporary file. It
// implements DB.Backup of the root package.
func (db *DB) BackupTo(ctx context.Context, w io.Writer) (engine.BackupReport, error) {
	if _, err := db.backuper(); err != nil {
		return engine.BackupReport{}, err
	}
	hidden, err := atomicfile.NewTempDir(db.dir)
	if err != nil {
		return engine.BackupReport{}, savepoint.Outwardf("backup: %w", err)
	}
	path := filepath.Join(hidden.Path, "backup.db")
	report, err := db.BackupFile(ctx, path)
	if err == nil {
		err = copyFile(ctx, w, path)
	}
	report.Path = ""
	return report, savepoint.Outward(errors.Join(err, hidden.Remove()))
}

// Pause flushes the earlier writes, calls fn while the engine leaves the file unchanged, and
// returns the error of fn. It implements DB.Pause of the root package.
func (db *DB) Pause(ctx context.Context, fn func() error) error {
	if db.Closed.Load() {
		return savepoint.ErrClosed
	}
	if err := db.Callbacks.Check(); err != nil {
		return savepoint.Outwardf("pause: %w", err)
	}
	p, ok := contract.As[engine.File](db.Engine)
	if !ok {
		return fmt.Errorf("%w: pause: the database is not in a file", savepoint.ErrUnsupported)
	}
	if db.Writable() == nil {
		_ = db.FlushUnchecked(ctx) // as in BackupFile
	}
	var result error
	err := p.Pause(ctx, func() error {
		result = db.Callbacks.RunAlone(fn)
		return nil
	})
	if err != nil {
		return savepoint.Outwardf("pause: %w", err)
	}
	return result
}

// backuper returns the engine as an engine.File. It fails if the database is closed or has no file.
func (db *DB) backuper() (engine.File, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	b, ok := contract.As[engine.File](db.Engine)
	if !ok {
		return nil, fmt.Errorf("%w: backup: the database is not in a file", savepoint.ErrUnsupported)
	}
	return b, nil
}

// copyFile copies the file at path to w. It stops with an error when ctx is done.
func copyFile(ctx context.Context, w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, cancelableReader{ctx, f})
	return errors.Join(err, f.Close())
}

// cancelableReader is a reader that fails once its ctx is done.
type cancelableReader struct {
	ctx context.Context
	io.Reader
}

func (r cancelableReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.Reader.Read(b)
}
