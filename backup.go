package savepoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// BackupFile writes a consistent copy of the database to the file at path. The copy contains every
// write that was acknowledged before the call, and each later write either entirely or not at all.
// Writes continue during the backup, except for one pause while the journal is checkpointed.
// Options.BackupRate limits the copy rate.
//
// The copy is a regular database that [Open] can open. Use Options.ReadOnly to look at the copy
// without modifying it. The copy appears at path only once it is complete, verified and durable. On
// error, no copy is created and any file at path is unchanged.
//
// To back up the file of a process that crashed without modifying that file, open it with
// Options.ReadOnly. The copy contains all of that process's acknowledged writes.
//
// An existing file at path is replaced only if it is an unmodified backup of this database. In two
// cases that older backup may hold data that the database has lost, so it is kept under another
// name, given in BackupReport.Kept:
//
//   - The database was rolled back, and lacks records that the older backup contains.
//   - The database was rescued with package salvage after the older backup was made.
//
// That name is path with the suffix ".kept". If it is taken, a backup from before a salvage becomes
// ".kept.2" and so on. In the first case, BackupFile fails rather than overwrite a kept backup that
// also has lost records. It also fails if a server opens path while the copy is being written. A
// copy that has been opened for writing is a separate database, and is not replaced.
//
// The error is ErrUnsupported if the database is not in a file.
func (db *DB) BackupFile(ctx context.Context, path string) (engine.BackupReport, error) {
	b, err := db.backuper()
	if err != nil {
		return engine.BackupReport{}, err
	}
	if path == "" {
		return engine.BackupReport{}, errors.New("savepoint: backup: the path is empty: name a file")
	}
	if err := db.callbacks.CheckAlone(); err != nil {
		return engine.BackupReport{}, outwardf("backup: %w", err)
	}
	if db.writable() == nil {
		// Flush so that the copy includes the writes of Go. Any that fail report the error through
		// their Acks.
		_ = db.flush(ctx)
	}
	ctx, cancel := db.tasks.Bind(ctx)
	defer cancel(nil)
	report, err := b.Backup(ctx, path, engine.BackupOptions{Rate: db.opt.BackupRate})
	if err == nil {
		db.metrics.backup.Store(report.Time.UnixMicro())
	} else if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return report, outward(err)
}

// Backup is like [DB.BackupFile], but writes the copy to w. It first writes the copy to a temporary
// file next to the database file, so that a slow w does not block the database. That disk must have
// enough free space for the copy.
func (db *DB) Backup(ctx context.Context, w io.Writer) (engine.BackupReport, error) {
	if _, err := db.backuper(); err != nil {
		return engine.BackupReport{}, err
	}
	hidden, err := atomicfile.NewTempDir(db.dir)
	if err != nil {
		return engine.BackupReport{}, outwardf("backup: %w", err)
	}
	path := filepath.Join(hidden.Path, "backup.db")
	report, err := db.BackupFile(ctx, path)
	if err == nil {
		err = copyFile(ctx, w, path)
	}
	report.Path = ""
	return report, outward(errors.Join(err, hidden.Remove()))
}

func (db *DB) backuper() (engine.Backuper, error) {
	if db.closed.Load() {
		return nil, ErrClosed
	}
	b, ok := contract.As[engine.Backuper](db.eng)
	if !ok {
		return nil, fmt.Errorf("%w: backup: the database is not in a file", ErrUnsupported)
	}
	return b, nil
}

func copyFile(ctx context.Context, w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, endingReader{ctx, f})
	return errors.Join(err, f.Close())
}

// endingReader is a reader that fails once its ctx is done.
type endingReader struct {
	ctx context.Context
	io.Reader
}

func (r endingReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.Reader.Read(b)
}

// Pause keeps the database file unchanged while fn runs, so that any tool can copy the file. A copy
// made during fn contains every acknowledged write. Because the copy was not closed cleanly, [Open]
// checks all of it, as after a crash, but no data is missing.
//
// Writes block until fn returns, so fn should take no longer than players can wait. Reads continue.
// Canceling ctx stops the wait for fn to start, but does not interrupt fn. Pause returns the error
// of fn. If fn panics, writes resume and the panic propagates to the caller.
//
// fn may read from the database. Calls in fn that would wait for a write return ErrNested, and fn
// must not wait for another goroutine that writes. Pause itself returns ErrNested when called from
// a callback, and ErrUnsupported if the database is not in a file.
func (db *DB) Pause(ctx context.Context, fn func() error) error {
	if db.closed.Load() {
		return ErrClosed
	}
	if err := db.callbacks.Check(); err != nil {
		return outwardf("pause: %w", err)
	}
	p, ok := contract.As[engine.Pauser](db.eng)
	if !ok {
		return fmt.Errorf("%w: pause: the database is not in a file", ErrUnsupported)
	}
	if db.writable() == nil {
		_ = db.flush(ctx) // as in BackupFile
	}
	var result error
	err := p.Pause(ctx, func() error {
		result = db.callbacks.RunAlone(fn)
		return nil
	})
	if err != nil {
		return outwardf("pause: %w", err)
	}
	return result
}

// AdoptCopy turns the file at path into a usable database. The file is a copy that a tool such as
// cp, rsync or tar made while the original was open for writing. Copies from [DB.BackupFile] do not
// need AdoptCopy.
//
// The tool may have missed writes that were made while it was copying. The database resumes from
// the latest point in time for which the copy is complete, and the report identifies that point.
// AdoptCopy checks the entire contents for corruption. A copy that fails the check is left
// unchanged, and the error matches ErrCorrupt. On success, the file is an ordinary closed database.
// Options.AdoptCopy does the same as part of [Open].
//
// On Linux, the original preserves the pages that the tool needs until the tool closes the file,
// for up to 10 minutes and 1 GiB, and grows by that much. A copy may be inconsistent if it exceeds
// those limits, if the disk is full, if it is taken over NFS or by a hypervisor, if the tool does
// not read the file sequentially from the start, or if the original is opened or closed during the
// copy. Stats.Copies counts the times that pages were released early. In an adopted copy, the saved
// positions of readers of [DB.Feed], and the metadata about kinds, may be from a different point in
// time than the records.
//
// If the database is encrypted, pass the keys from its Options.Encryption. Without them, the error
// matches [ErrKey] and the copy is left unchanged.
//
// Never call AdoptCopy on the original file. AdoptCopy cannot tell data that a faulty disk lost
// from data that a copy missed, so it could accept the loss without an error.
func AdoptCopy(path string, keys ...encryption.Keys) (engine.CopyReport, error) {
	if path == "" {
		return engine.CopyReport{}, errors.New("savepoint: adopt copy: the path is empty: name a file")
	}
	o := bolt.Options{AdoptCopy: true, MustExist: true, Version: libraryVersion}
	if len(keys) > 0 {
		o.Keys = keys[0]
	}
	e, err := bolt.Open(path, &o)
	if err != nil {
		return engine.CopyReport{}, outwardf("adopt copy %s: %w", path, err)
	}
	report := *e.OpenReport().Copy
	if err := e.Close(); err != nil {
		return report, outwardf("adopt copy %s: %w", path, err)
	}
	return report, nil
}
