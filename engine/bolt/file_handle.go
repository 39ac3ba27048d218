package bolt

import (
	"errors"
	"fmt"
	"os"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/safeguard"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// A handle is an open bbolt file. Methods that read or write pages must be called inside guarded,
// because bbolt panics on corrupt pages.
type handle struct {
	db     *bbolt.DB
	file   *os.File // the descriptor that bbolt uses
	keys   *format.Keyring
	proof  *proof // nil until checkPages is called
	mapped int64  // size of the memory map when the file was opened
	margin int64  // see remapRoom
	// pageBytes caches the page size. bbolt's Info method touches the mapped file, which crashes
	// the process if another program has truncated it.
	pageBytes int64
}

// remapRoom is the free space in bbolt's memory map that one transaction may need, or a sixteenth
// of the initial map if that is less.
const remapRoom = 256 << 20

// handleOptions configure how a handle is opened. The zero value opens a file for writing.
type handleOptions struct {
	readOnly bool
	noSync   bool            // transactions are not synced, because the caller syncs the finished file
	firstFit bool            // use the first free pages that fit, so that the same writes produce the same pages
	mode     os.FileMode     // of a new file
	mapSize  int             // the initial size of the memory map
	keys     *format.Keyring // encrypts and decrypts values; may be nil
	// openFile returns the descriptor for bbolt. The default is os.OpenFile.
	openFile func(name string, flag int, mode os.FileMode) (*os.File, error)
}

// usingFile returns a function for handleOptions.openFile that returns f.
func usingFile(f *os.File) func(string, int, os.FileMode) (*os.File, error) {
	return func(string, int, os.FileMode) (*os.File, error) { return f, nil }
}

// nearlyFull reports whether the next transaction may make bbolt remap the file, which waits for
// all readers. end is the offset at which the file's pages end.
func (h *handle) nearlyFull(end int64) bool {
	mapSize := max(h.mapped, system.MapSizeFor(end))
	return mapSize-end < h.margin
}

// openHandle opens a file with bbolt. An existing database file must already be locked and checked.
func openHandle(path string, o handleOptions) (h *handle, err error) {
	h = &handle{keys: o.keys, mapped: int64(o.mapSize), margin: min(remapRoom, int64(o.mapSize)/16)}
	placing := bbolt.FreelistMapType
	if o.firstFit {
		placing = bbolt.FreelistArrayType
	}
	if o.openFile == nil {
		o.openFile = os.OpenFile
	}
	h.db, err = openBbolt(path, o.mode, &bbolt.Options{
		Timeout:         time.Second, // the lock is already held, see system.HandOverLock
		ReadOnly:        o.readOnly,
		InitialMmapSize: o.mapSize,
		FreelistType:    placing,
		OpenFile: func(path string, flag int, mode os.FileMode) (*os.File, error) {
			f, err := o.openFile(path, flag, mode)
			if err == nil {
				system.KeepAccessTime(f)
				system.HandOverLock(f)
				h.file = f
			}
			return f, err
		},
	})
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s is open in %s", engine.ErrLocked, path, system.LockHolder(path))
	}
	if err != nil {
		return nil, err
	}
	if o.noSync {
		h.db.NoSync = true
	}
	h.pageBytes = int64(h.db.Info().PageSize)
	return h, nil
}

// A file grows by a quarter of its size at a time, within these bounds. bbolt's default is 16 MiB.
const (
	minGrowth = 256 << 10
	maxGrowth = 64 << 20
)

// begin starts a transaction. After a recovered panic the handle is dead: a write transaction is
// neither committed nor rolled back, a read transaction is rolled back, and no other method of the
// handle may be called.
func (h *handle) begin(write bool) (*txn, error) {
	returned := false
	defer func() {
		if !returned && !write {
			safeguard.UnlockAfterPanic(h.db)
		}
	}()
	tx, err := h.db.Begin(write)
	returned = true
	if err != nil {
		return nil, err
	}
	if write { // AllocSize is read by write transactions only
		h.db.AllocSize = int(min(max(tx.Size()/4, minGrowth), maxGrowth))
	}
	t := newTxn(tx)
	t.handle, t.keys, t.proof = h, h.keys, h.proof
	return t, nil
}

// write calls fill in a write transaction, and passes that to commit. It serves files that no engine
// has open.
func (h *handle) write(fill, commit func(tx *txn) error) error {
	tx, err := h.begin(true)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(tx), tx.seal()); err != nil {
		return errors.Join(err, tx.rollback())
	}
	return commit(tx)
}

func (h *handle) close() error { return h.db.Close() }

func (h *handle) pageSize() int64 { return h.pageBytes }

// space returns the size in bytes of all pages and of the free pages, as of the last transaction.
func (h *handle) space() (all, free int64) {
	if tx, err := h.begin(false); err == nil {
		all = tx.size()
		_ = tx.rollback() // it returns an error only if it is called twice
	}
	s := h.db.Stats()
	return all, int64(s.FreePageN+s.PendingPageN) * h.pageSize()
}
