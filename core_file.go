package savepoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/succession"
)

// libraryVersion is recorded in new files, for information only. Between releases it is the next
// version followed by "-dev".
const libraryVersion = "0.8.0-dev"

// openFile opens the bbolt file at path as an engine. If s is not nil, it receives the file's
// changes, for the continuous backup.
func openFile(path string, o *Options, s engine.Subscriber) (engine.Engine, error) {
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

// openFileBy is like openFile, but calls open in place of bolt.Open.
func openFileBy(open boltOpener, path string, o *Options, s engine.Subscriber) (engine.Engine, error) {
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
		Version:         libraryVersion,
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

// lockSlice is how long openFileWithin waits for the file lock at a time, between checks of its
// context.
const lockSlice = 200 * time.Millisecond

// openFileWithin is like openFile, but stops waiting for the file lock when ctx is done. If this
// process is taking over from another server (package handover), it postpones the checks that would
// read the entire file.
func openFileWithin(ctx context.Context, path string, o Options, s engine.Subscriber) (engine.Engine, error) {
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
		if !errors.Is(err, ErrLocked) || !cancelable || time.Until(deadline) <= 0 {
			return e, err
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// fileEngine returns the file engine's interface for closing and handover, or nil if the database
// is not in a file.
func (db *DB) fileEngine() boltbridge.File {
	innermost, _ := contract.As[engine.Pauser](db.eng)
	return boltbridge.FileOf(innermost)
}

// hasFile reports whether the database opens the file at its path itself.
func (db *DB) hasFile() bool { return db.opt.Engine == nil && db.path != Memory }

// claimNewFile is called after a vacuum has replaced the database's file. After an automatic
// vacuum, the engine holds up backups and its own Close until claimNewFile returns. Waiting for a
// commit is safe, because commits wait for neither.
func (db *DB) claimNewFile() {
	if err := db.claim.ClaimNewFile(context.Background(), db.notes); err != nil {
		db.log.Warn("cannot record that the file written by Vacuum is the original database: do not move it before it is next opened, or Purge will treat it as a copy and leave its data in the key store, archive and mirrors", "path", db.path, "error", err)
	}
}

// backuper returns the engine's Backuper. It fails if the database is closed or has no file.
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
