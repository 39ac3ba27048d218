package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/atomicfile"
	"github.com/liap-tui/savepoint/internal/textfile"
)

// addKey appends a new key to a key file. A new file gets the same owner as the database, because
// the server must read it.
//
// A failed write is undone: a partial line or an empty file would be unreadable, and a key whose
// sync has failed may be missing from the disk even after a later sync succeeds.
func addKey(path string, id uint32, database string) error {
	old, err := os.ReadFile(path)
	defer clear(old)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if missing {
		atomicfile.Belong(path, database)
	}
	var secret [encryption.SecretLen]byte
	rand.Read(secret[:])
	_, err = f.Write(textfile.NextLine(old, fmt.Sprintf("%d %x", id, secret)))
	switch err = errors.Join(err, atomicfile.Sync(f), f.Close()); {
	case err == nil:
		return nil
	case missing:
		return errors.Join(err, os.Remove(followLinks(path)))
	}
	return errors.Join(err, os.Truncate(path, int64(len(old))))
}

// syncKeys makes a key file and its directory entry durable, whoever wrote them, so that a power
// failure cannot lose a key that is in use. It reports only failures of the disk: key files are
// often mounted read-only, or kept in a directory that cannot be listed, and cannot be synced then.
func syncKeys(path string) error {
	path = followLinks(path)
	for _, name := range []string{path, filepath.Dir(path)} {
		f, err := os.Open(name)
		if err == nil {
			err = errors.Join(atomicfile.Sync(f), f.Close())
		}
		if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			return fmt.Errorf("the key file may not be on disk, so the database was not changed: %w", err)
		}
	}
	return nil
}

// followLinks returns path with its symbolic links resolved, or unchanged if that fails.
func followLinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}
