package buckets

import (
	"errors"
	"os"
	"sync"

	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/internal/sys/nosync"
)

// openBbolt calls bbolt.Open. In the tests that skip syncs, it makes bbolt skip its own as well.
// o.OpenFile must be set.
func openBbolt(path string, mode os.FileMode, o *bbolt.Options) (*bbolt.DB, error) {
	if !nosync.Enabled() || o.ReadOnly {
		return bbolt.Open(path, mode, o)
	}
	unsynced := *o
	unsynced.NoSync = true
	unsynced.NoGrowSync = true
	// Whatever its options, bbolt syncs a file that it finds empty.
	unsynced.OpenFile = func(path string, flag int, mode os.FileMode) (*os.File, error) {
		f, err := o.OpenFile(path, flag, mode)
		if err != nil {
			return nil, err
		}
		if info, err := f.Stat(); err != nil || info.Size() > 0 || o.PageSize != 0 {
			return f, nil
		}
		if pages, err := firstPages(); err == nil { // otherwise bbolt writes them
			if _, err := f.WriteAt(pages, 0); err != nil {
				return nil, errors.Join(err, f.Close())
			}
		}
		return f, nil
	}
	return bbolt.Open(path, mode, &unsynced)
}

var newFile struct {
	sync.Once
	pages []byte
	err   error
}

// firstPages returns the pages that bbolt writes to a new file.
func firstPages() ([]byte, error) {
	newFile.Do(func() { newFile.pages, newFile.err = createFirstPages() })
	return newFile.pages, newFile.err
}

func createFirstPages() ([]byte, error) {
	f, err := os.CreateTemp("", "savepoint-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	if err := f.Close(); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(f.Name(), 0o600, nil)
	if err != nil {
		return nil, err
	}
	if err := db.Close(); err != nil {
		return nil, err
	}
	return os.ReadFile(f.Name())
}
