// Package atomicfile writes files that appear complete or not at all.
package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/liap-tui/savepoint/internal/sys/nosync"
)

// Sync is the function that this package calls to sync a file. It is a variable so that tests can
// replace it.
var Sync = SyncFile

// SyncFile syncs a file, or the entries of a directory that InDirWith has opened. On Windows it
// succeeds for a directory that cannot be synced; see cannotSyncDir.
func SyncFile(f *os.File) error {
	err := nosync.Sync(f)
	if err != nil && cannotSyncDir(f, err) {
		return nil
	}
	return err
}

// Unfinished is the prefix of a file's temporary name while the file is being written. The file's
// final name follows the prefix.
const Unfinished = ".new-"

// Write creates or replaces the file at path with the data that fill writes. It writes to a
// temporary name, syncs, renames, and syncs the directory. Missing directories are created. The
// file is durable when Write returns nil. After an error, it is either unchanged or complete.
func Write(path string, fill func(w io.Writer) error) error {
	parent, base := filepath.Split(path)
	parent = filepath.Clean(parent)
	if err := makeDirs(parent); err != nil {
		return err
	}
	return InDir(parent, func() error { return replace(parent, base, fill) })
}

// replace is Write without the sync of the directory.
func replace(parent, base string, fill func(w io.Writer) error) error {
	f, err := os.CreateTemp(parent, Unfinished+base+"-*")
	if err != nil {
		return err
	}
	Belong(f.Name(), parent)
	if err = fill(f); err == nil {
		err = Sync(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), filepath.Join(parent, base))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// Rename gives a synced file a new name, and fails with fs.ErrExist if that name is taken. The old
// name may remain, so the caller must remove it. Call Rename within InDir. The file is given to the
// directory's owner; see Belong.
func Rename(from, to string) error {
	Belong(from, filepath.Dir(to))
	err := os.Link(from, to)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := os.Lstat(to); !errors.Is(err, fs.ErrNotExist) { // the file system does not support links
		return errors.Join(err, fs.ErrExist)
	}
	return os.Rename(from, to)
}

// Remove removes the file at path, and any temporary file that a crashed Write left for it. It must
// not run concurrently with a Write to path. The removal is durable when Remove returns nil, even
// if the file did not exist.
func Remove(path string) error {
	parent, base := filepath.Split(path)
	parent = filepath.Clean(parent)
	entries, err := os.ReadDir(parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// Sync even if the file is missing: a removal before a crash may not be durable yet.
	return InDir(parent, func() error {
		for _, e := range entries {
			name, left := strings.CutPrefix(e.Name(), Unfinished)
			if i := strings.LastIndexByte(name, '-'); left && i >= 0 {
				name = name[:i]
			}
			if !e.IsDir() && name == base {
				if err := os.Remove(filepath.Join(parent, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return err
				}
			}
		}
		return nil
	})
}

// makeDirs creates a directory and its missing parents, and syncs the parent of each.
func makeDirs(path string) error {
	if _, err := os.Stat(path); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(path)
	if err := makeDirs(parent); err != nil {
		return err
	}
	return Mkdir(path)
}

// Mkdir durably creates a directory, unless it exists, and gives it to the owner of its parent.
// No other user may list it, because files and directories are named after machines.
func Mkdir(path string) error {
	parent := filepath.Dir(path)
	return InDir(parent, func() error {
		if err := os.Mkdir(path, 0o700); err == nil {
			Belong(path, parent)
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	})
}

// InDir calls change, which creates, renames or removes entries of the directory dir, and then
// makes those entries durable. It opens the directory first, so that a lack of file descriptors or
// permissions prevents the change, instead of leaving it made but not durable.
func InDir(dir string, change func() error) error { return InDirWith(dir, Sync, change) }

// InDirWith is like InDir, but syncs the directory by calling sync.
func InDirWith(dir string, sync func(*os.File) error, change func() error) error {
	f, err := openDir(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := change(); err != nil {
		return err
	}
	return sync(f)
}
