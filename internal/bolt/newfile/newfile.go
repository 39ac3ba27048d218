// Package newfile creates empty database files, such that a crash never leaves half of one.
package newfile

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/diskspace"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/btrfs"
)

// A Creator creates empty database files.
type Creator struct {
	Handle      buckets.Options // OpenFile must be set
	Version     string          // of the library; it is stored in the file
	LockTimeout time.Duration   // how long to wait for the lock of the directory

	// Tests replace these functions to inject faults.
	Commit func(tx *buckets.Tx) error
	Sync   func(f *os.File) error
	Rename func(from, to string) error
}

// NewCreator returns a creator of files that only their owner can read. keys may be nil.
func NewCreator(keys *format.Keyring) *Creator {
	return &Creator{Handle: buckets.Options{Mode: 0o600, Keys: keys, OpenFile: os.OpenFile}, LockTimeout: time.Second,
		Commit: (*buckets.Tx).Commit, Sync: atomicfile.SyncFile, Rename: os.Rename}
}

// Create creates an empty database at path. It writes the complete file under a temporary name in
// the same directory, closes, syncs and renames it, and syncs the directory. After a crash, the
// file is either complete or missing; a temporary file may remain, which the next create removes.
// made is false if another process created the file first.
//
// The directory is locked throughout, so that if two processes race, the second finds the first
// one's file instead of replacing it.
func (c *Creator) Create(path string) (made bool, err error) {
	dirName, base := filepath.Split(path)
	if dirName == "" {
		dirName = "."
	}
	if len(base) > longestName {
		return false, fmt.Errorf("create %s: the name has %d bytes; use at most %d, to leave room for the longer names of temporary files", path, len(base), longestName)
	}
	unlock, err := LockName(dirName, base, c.LockTimeout)
	if err != nil {
		return false, fmt.Errorf("create %s: cannot lock the file's directory: %w", path, err)
	}
	defer unlock()
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	removeLeftovers(dirName, base)
	temp := filepath.Join(dirName, tempName(base))
	if err := c.WriteEmpty(temp, nil); err != nil {
		os.Remove(temp)
		return false, fmt.Errorf("create %s: %w", path, err)
	}
	if err := atomicfile.InDirWith(dirName, c.Sync, func() error { return c.Rename(temp, path) }); err != nil {
		os.Remove(temp)
		return false, fmt.Errorf("create %s: %w", path, err)
	}
	return true, nil
}

const tempInfix = ".savepoint-new-"

// tempName returns a random name for a temporary file that will be renamed to base.
func tempName(base string) string {
	var unique [8]byte
	rand.Read(unique[:])
	return SiblingName(base, tempInfix) + hex.EncodeToString(unique[:])
}

const (
	// longestName is the maximum length in bytes of a new file's name. It leaves room for the
	// longer names of related files, such as the full copy for a continuous backup.
	longestName = 223
	longestBase = 255 - 1 - 32 - 16 // leaves room for a leading dot, an infix and 16 digits
)

// SiblingName returns the name prefix for an auxiliary file in the same directory as the file named
// base: a dot, base and infix. If base is too long, it is truncated and its hash is appended.
func SiblingName(base, infix string) string {
	if len(base) > longestBase {
		sum := sha256.Sum256([]byte(base))
		base = strings.ToValidUTF8(base[:longestBase-17], "") + "~" + hex.EncodeToString(sum[:8])
	}
	return "." + base + infix
}

// LockName keeps other processes from creating or replacing the file base in the directory dir.
func LockName(dir, base string, wait time.Duration) (unlock func(), err error) {
	lockFile := SiblingName(base, ".savepoint-lock") // Windows deletes this file when it is unlocked.
	return system.LockDirectory(dir, lockFile, time.Now().Add(wait))
}

// removeLeftovers removes the temporary files left by a crash during create. The caller holds the
// directory's lock, so no other create is running.
func removeLeftovers(dir, base string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return
	}
	prefix := SiblingName(base, tempInfix)
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), prefix)
		if ok && len(digits) == 16 && e.Type().IsRegular() {
			os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// WriteEmpty creates and syncs a file without machines. identity is the stored identity of the file
// that it is to replace, or nil for a new database.
func (c *Creator) WriteEmpty(path string, identity []byte) error {
	o := c.Handle
	o.OpenFile = func(name string, flag int, mode os.FileMode) (*os.File, error) {
		f, err := c.Handle.OpenFile(name, flag|os.O_EXCL, mode)
		if err == nil {
			btrfs.Prepare(f)
		}
		return f, err
	}
	err := buckets.Guarded(func() error {
		h, err := buckets.Open(path, o)
		if err != nil {
			return err
		}
		// Use two transactions, so that all buckets are reachable from either meta page.
		if err = h.Write(func(tx *buckets.Tx) error { return c.fill(tx, identity) }, c.Commit); err == nil {
			err = h.Write(c.markClosed, c.Commit)
		}
		return errors.Join(err, h.Close())
	})
	if err != nil {
		return diskspace.WithErrDiskFull(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(c.Sync(f), f.Close())
}

// fill creates the buckets, and the values that every file has.
func (c *Creator) fill(tx *buckets.Tx, identity []byte) error {
	if err := tx.Create(); err != nil {
		return err
	}
	tx.Recount()
	if err := errors.Join(c.markClosed(tx), tx.Counters.Put(buckets.CountersKey, new(layout.Counters).Append(nil))); err != nil {
		return err
	}
	if identity != nil {
		return tx.Meta.Put(buckets.IdentityKey, identity)
	}
	id := layout.NewIdentity(c.Version)
	_, err := id.AddCurrentKey(tx.Keys)
	return errors.Join(err, id.Put(tx))
}

func (c *Creator) markClosed(tx *buckets.Tx) error {
	return layout.PutMark(tx, layout.MarkClosed, c.Version, nil)
}
