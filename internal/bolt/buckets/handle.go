package buckets

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/safeguard"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// A Handle is an open bbolt file. Methods that read or write pages must be called inside Guarded,
// because bbolt panics on corrupt pages.
type Handle struct {
	DB     *bbolt.DB
	File   *os.File // the descriptor that bbolt uses
	keys   *format.Keyring
	proof  *proof // nil until CheckPages is called
	mapped int64  // size of the memory map when the file was opened
	Margin int64  // the free space in the map below which NearlyFull is true
	// pageBytes caches the page size. bbolt's Info method touches the mapped file, which crashes
	// the process if another program has truncated it.
	pageBytes int64
}

// remapRoom is the free space in bbolt's memory map that one transaction may need, or a sixteenth
// of the initial map if that is less.
const remapRoom = 256 << 20

// Options configure how a handle is opened. The zero value opens a file for writing.
type Options struct {
	ReadOnly bool
	NoSync   bool            // transactions are not synced, because the caller syncs the finished file
	FirstFit bool            // use the first free pages that fit, so that the same writes produce the same pages
	Mode     os.FileMode     // of a new file
	MapSize  int             // the initial size of the memory map
	Keys     *format.Keyring // encrypts and decrypts values; may be nil
	// OpenFile returns the descriptor for bbolt. The default is os.OpenFile.
	OpenFile func(name string, flag int, mode os.FileMode) (*os.File, error)
}

// UsingFile returns a function for Options.OpenFile that returns f.
func UsingFile(f *os.File) func(string, int, os.FileMode) (*os.File, error) {
	return func(string, int, os.FileMode) (*os.File, error) { return f, nil }
}

// NearlyFull reports whether the next transaction may make bbolt remap the file, which waits for
// all readers. end is the offset at which the file's pages end.
func (h *Handle) NearlyFull(end int64) bool {
	mapSize := max(h.mapped, system.MapSizeFor(end))
	return mapSize-end < h.Margin
}

// Open opens a file with bbolt. An existing database file must already be locked and checked.
func Open(path string, o Options) (h *Handle, err error) {
	h = &Handle{keys: o.Keys, mapped: int64(o.MapSize), Margin: min(remapRoom, int64(o.MapSize)/16)}
	placing := bbolt.FreelistMapType
	if o.FirstFit {
		placing = bbolt.FreelistArrayType
	}
	if o.OpenFile == nil {
		o.OpenFile = os.OpenFile
	}
	h.DB, err = openBbolt(path, o.Mode, &bbolt.Options{
		Timeout:         time.Second, // the lock is already held, see system.HandOverLock
		ReadOnly:        o.ReadOnly,
		InitialMmapSize: o.MapSize,
		FreelistType:    placing,
		OpenFile: func(path string, flag int, mode os.FileMode) (*os.File, error) {
			f, err := o.OpenFile(path, flag, mode)
			if err == nil {
				system.KeepAccessTime(f)
				system.HandOverLock(f)
				h.File = f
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
	if o.NoSync {
		h.DB.NoSync = true
	}
	h.pageBytes = int64(h.DB.Info().PageSize)
	return h, nil
}

// A file grows by a quarter of its size at a time, within these bounds. bbolt's default is 16 MiB.
const (
	minGrowth = 256 << 10
	maxGrowth = 64 << 20
)

// Begin starts a transaction. After a recovered panic the handle is dead: a write transaction is
// neither committed nor rolled back, a read transaction is rolled back, and no other method of the
// handle may be called.
func (h *Handle) Begin(write bool) (*Tx, error) {
	returned := false
	defer func() {
		if !returned && !write {
			safeguard.UnlockAfterPanic(h.DB)
		}
	}()
	tx, err := h.DB.Begin(write)
	returned = true
	if err != nil {
		return nil, err
	}
	if write { // AllocSize is read by write transactions only
		h.DB.AllocSize = int(min(max(tx.Size()/4, minGrowth), maxGrowth))
	}
	t := NewTx(tx)
	t.handle, t.Keys, t.proof = h, h.keys, h.proof
	return t, nil
}

// Write calls fill in a write transaction, and passes that to commit. It serves files that no engine
// has open.
func (h *Handle) Write(fill, commit func(tx *Tx) error) error {
	tx, err := h.Begin(true)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(tx), tx.Seal()); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return commit(tx)
}

func (h *Handle) Close() error { return h.DB.Close() }

func (h *Handle) PageSize() int64 { return h.pageBytes }

// Space returns the size in bytes of all pages and of the free pages, as of the last transaction.
func (h *Handle) Space() (all, free int64) {
	if tx, err := h.Begin(false); err == nil {
		all = tx.Size()
		_ = tx.Rollback() // it returns an error only if it is called twice
	}
	s := h.DB.Stats()
	return all, int64(s.FreePageN+s.PendingPageN) * h.PageSize()
}

// PanicError is a panic in bbolt, or a fault in the memory that it maps.
type PanicError struct {
	value any
	stack []byte
}

func (e *PanicError) Error() string {
	if _, fault := e.value.(interface{ Addr() uintptr }); fault {
		return "a page of the file cannot be read, because of an I/O error or because the file is too short"
	}
	return fmt.Sprintf("bbolt panicked: %v", e.value)
}

// Unwrap returns the panic's value if that is an error.
func (e *PanicError) Unwrap() error {
	err, _ := e.value.(error)
	return err
}

// Guarded runs fn, which calls bbolt, and returns a panic as a *PanicError. It does the same for
// the memory fault (SIGBUS) that occurs when a mapped page cannot be read, unless the fault occurs
// in a goroutine that bbolt started.
func Guarded(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if v := recover(); v != nil {
			err = &PanicError{value: v, stack: debug.Stack()}
		}
	}()
	return fn()
}
