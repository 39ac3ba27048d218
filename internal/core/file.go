package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// LibraryVersion is recorded in new files, for information only. Between releases it is the next
// version followed by "-dev".
const LibraryVersion = "0.8.0-dev"

// OpenFile opens the bbolt file at path as an engine. If s is not nil, it receives the file's
// changes, for the continuous backup.
func OpenFile(path string, o *config.Options, s engine.Subscriber) (engine.Engine, error) {
	return openFileBy(bolt.Open, path, o, s)
}

// A boltOpener is bolt.Open or openReleased.
type boltOpener = func(string, *bolt.Options) (*bolt.Engine, error)

// openReleased is [boltbridge.OpenReleased] with its public types.
func openReleased(path string, o *bolt.Options) (*bolt.Engine, error) {
	e, err := boltbridge.OpenReleased(path, o)
	if err != nil {
		return nil, err
	}
	return e.(*bolt.Engine), nil
}

// openFileBy is like OpenFile, but calls open in place of bolt.Open.
func openFileBy(open boltOpener, path string, o *config.Options, s engine.Subscriber) (engine.Engine, error) {
	e, err := open(path, &bolt.Options{
		Subscriber:      s,
		ReadOnly:        o.ReadOnly,
		MustExist:       o.MustExist,
		AcceptLostPages: o.AcceptLostPages,
		AdoptCopy:       o.AdoptCopy,
		LockTimeout:     o.LockTimeout,
		NoCompression:   o.NoCompression,
		Keys:            o.Encryption,
		Logger:          o.Logger,
		Version:         LibraryVersion,
		Journal:         o.Journal,
	})
	if err != nil {
		text := " " + err.Error()
		namesFile := strings.Contains(text, " "+path+":") || strings.Contains(text, " "+path+" ")
		if !namesFile { // Most engine errors do.
			err = fmt.Errorf("open %s: %w", path, err)
		}
		return nil, err
	}
	hidden, err := bolt.HideIDs(e, o.HideIDs)
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return hidden, nil
}

// lockSlice is how long OpenFileWithin waits for the file lock at a time, between checks of its
// context.
const lockSlice = 200 * time.Millisecond

// OpenFileWithin is like OpenFile, but stops waiting for the file lock when ctx is done. If this
// process is taking over from another server (package handover), it postpones the checks that would
// read the entire file.
func OpenFileWithin(ctx context.Context, path string, o config.Options, s engine.Subscriber) (engine.Engine, error) {
	open := bolt.Open
	if succession.Arriving(ctx) != nil {
		open = openReleased
	}
	deadline := time.Now().Add(o.LockTimeout)
	cancelable := ctx.Done() != nil
	for {
		if cancelable {
			wait := min(time.Until(deadline), lockSlice)
			o.LockTimeout = max(wait, time.Millisecond)
		}
		e, err := openFileBy(open, path, &o, s)
		if !errors.Is(err, savepoint.ErrLocked) || !cancelable || time.Until(deadline) <= 0 {
			return e, err
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// FileEngine returns the file engine's interface for closing and handover, or nil if the database
// is not in a file.
func (db *DB) FileEngine() boltbridge.File {
	innermost, _ := contract.As[engine.Pauser](db.Engine)
	return boltbridge.FileOf(innermost)
}

// HasFile reports whether the database opens the file at its path itself.
func (db *DB) HasFile() bool { return db.Options.Engine == nil && db.Path != savepoint.Memory }

// ClaimNewFile is called after a vacuum has replaced the database's file. After an automatic
// vacuum, the engine holds up backups and its own Close until ClaimNewFile returns. Waiting for a
// commit is safe, because commits wait for neither.
func (db *DB) ClaimNewFile() {
	if err := db.Claim.ClaimNewFile(context.Background(), db.Notes); err != nil {
		db.Log.Warn("cannot record that the file written by Vacuum is the original database: do not move it before it is next opened, or Purge will treat it as a copy and leave its data in the key store, archive and mirrors", "path", db.Path, "error", err)
	}
}

// backuper returns the engine's Backuper. It fails if the database is closed or has no file.
func (db *DB) backuper() (engine.Backuper, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	b, ok := contract.As[engine.Backuper](db.Engine)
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

// Buckets implements DB.Buckets of the root package.
func (db *DB) Buckets(ctx context.Context) (engine.Usage, error) {
	if db.Closed.Load() {
		return engine.Usage{}, savepoint.ErrClosed
	}
	b, ok := contract.As[engine.Bucketer](db.Engine)
	if !ok {
		return engine.Usage{}, savepoint.Outwardf("buckets of %s: %w: the engine does not report its space usage", db.Path, savepoint.ErrUnsupported)
	}
	u, err := b.Buckets(ctx)
	if err != nil {
		return engine.Usage{}, savepoint.Outwardf("buckets of %s: %w", db.Path, err)
	}
	return u, nil
}

// BackupFile implements DB.BackupFile of the root package.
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

// BackupTo implements DB.Backup of the root package.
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

// Pause implements DB.Pause of the root package.
func (db *DB) Pause(ctx context.Context, fn func() error) error {
	if db.Closed.Load() {
		return savepoint.ErrClosed
	}
	if err := db.Callbacks.Check(); err != nil {
		return savepoint.Outwardf("pause: %w", err)
	}
	p, ok := contract.As[engine.Pauser](db.Engine)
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

// Vacuum implements DB.Vacuum of the root package.
func (db *DB) Vacuum(ctx context.Context) (engine.VacuumReport, error) {
	if db.Closed.Load() {
		return engine.VacuumReport{}, savepoint.ErrClosed
	}
	if err := db.Callbacks.CheckAlone(); err != nil {
		return engine.VacuumReport{}, savepoint.Outwardf("vacuum: %w", err)
	}
	v, ok := contract.As[engine.Vacuumer](db.Engine)
	if !ok {
		return engine.VacuumReport{}, fmt.Errorf("%w: vacuum: the database is not in a file", savepoint.ErrUnsupported)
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

// readEras reads the file's eras (see [engine.Era]) and its last position. The eras do not change
// while the file is open, unless the engine is an [engine.Witness].
func (db *DB) readEras() error {
	f, ok := contract.As[engine.Feeder](db.Engine)
	if !ok {
		return nil
	}
	h, err := f.History(context.Background())
	db.Eras, db.PosAtOpen = h.Eras, h.Last
	db.Metrics.recorded.Store(h.Last)
	if c, ok := db.Engine.(*contract.Checked); ok {
		c.Begin(h.Last)
	}
	if err != nil {
		return fmt.Errorf("read the metadata that identifies the database's timeline: %w", err)
	}
	return nil
}
