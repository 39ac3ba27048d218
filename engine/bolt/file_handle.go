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
)

// A handle is an open bbolt file. Methods that read or write pages must be called inside guarded,
// because bbolt panics on corrupt pages.
type handle struct {
	db     *bbolt.DB
	mapped int64 // size of the memory map when the file was opened
	margin int64 // see remapRoom
	// pageBytes caches the page size. bbolt's Info method touches the mapped file, which crashes
	// the process if another program has truncated it.
	pageBytes int64
}

// nearlyFull reports whether the next transaction may make bbolt remap the file, which waits for
// all readers. end is the offset at which the file's pages end.
func (h *handle) nearlyFull(end int64) bool {
	mapSize := max(h.mapped, system.MapSizeFor(end))
	return mapSize-end < h.margin
}

// openHandle opens a file with bbolt, which calls open to get the descriptor. An existing database
// file must already be locked and checked. mmap is the initial size of the memory map.
func openHandle(path string, readOnly bool, o *config, mmap int, open func(string, int, os.FileMode) (*os.File, error)) (*handle, error) {
	placing := bbolt.FreelistMapType
	if o.firstFit {
		placing = bbolt.FreelistArrayType
	}
	db, err := openBbolt(path, o.mode, &bbolt.Options{
		Timeout:         time.Second, // the lock is already held, see system.HandOverLock
		ReadOnly:        readOnly,
		InitialMmapSize: mmap,
		FreelistType:    placing,
		OpenFile: func(path string, flag int, mode os.FileMode) (*os.File, error) {
			f, err := open(path, flag, mode)
			if err == nil {
				system.KeepAccessTime(f)
				system.HandOverLock(f)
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
	return newHandle(db, int64(mmap)), nil
}

func newHandle(db *bbolt.DB, mapped int64) *handle {
	return &handle{db: db, mapped: mapped, margin: min(remapRoom, mapped/16), pageBytes: int64(db.Info().PageSize)}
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
	return newTxn(tx), nil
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
