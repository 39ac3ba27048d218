// Package keystore stores per-machine data keys outside the database file. Each machine of a kind
// with Kind.Erasable has its own key, which encrypts its records, snapshots and head. Purging the
// machine deletes the key, so that no one can read what remains of the machine in the file, in
// backups, in mirrors or in archives.
//
// Losing the key store means losing all of its machines, so back it up as carefully as the database
// file. That backup must also propagate deletions: a purged key has to disappear from every copy
// within your deadline for erasing a machine.
//
// The database queries the key store once for a machine that is not in memory, with a timeout of 10
// seconds.
//
// # Several databases
//
// Databases may share a key store, an archive and mirrors, because Purge deletes only the
// database's own data. A copy of a database reads the original's data there. It becomes the
// original if it is in the original's location, as a restored backup is. So does a file, on any
// host, that has taken over the lease of the original's Options.Backup.URL.
//   - In a copy at any other location, Purge keeps the data that the original needs, and returns an
//     error that names it. The same applies to games stored by version 0.1.0, which used the same
//     names for the games of all databases. If no other database needs them, set
//     OUTSIDE_ONLY_USER=true and purge again.
//   - A cloned volume or a pod with the same path and host name counts as the original, and so does
//     a copy that replaces a file that was moved. Give such a copy its own key store, archive and
//     mirrors; otherwise a Purge in it deletes data that the other database needs.
package keystore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// ErrNoKey is matched by the error for a machine that cannot be read or written because its key is
// missing or the key store does not respond. The failed call has changed nothing, and the machine
// is not corrupt: it works again once its key is available.
var ErrNoKey = errors.New("savepoint: machine key unavailable")

// A Store stores keys by name. The database calls its methods while a machine is locked, and waits
// at most 10 seconds for each call. They may be called concurrently. A panic is treated as an
// error.
//
// A name has the form kind/xx/id, where xx is two hexadecimal digits that spread the names over
// subdirectories. It consists of at most 244 letters, digits, and the characters - _ % and /.
type Store interface {
	// Put stores a key durably, replacing any key with that name. The slice is valid only until Put
	// returns.
	Put(ctx context.Context, name string, key []byte) error
	// Get returns the named key. If there is none, the error matches fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)
	// Delete removes a key durably, so that it can no longer be read. It is not an error if there
	// is none.
	Delete(ctx context.Context, name string) error
}

// Dir returns a Store that keeps each key in a file under the directory path, which is readable
// only by its owner. The directory is created when the first key is stored. Do not put it next to
// the database file, where a backup of the disk would capture both.
//
// Delete overwrites the file before removing it. A disk that writes each block to a new location,
// as flash storage does, may retain the old block for a while.
func Dir(path string) Store {
	return dir{atomicfile.Store{Dir: atomicfile.Abs(path), Package: "keystore"}}
}

type dir struct{ atomicfile.Store }

// Put implements Store.
func (d dir) Put(ctx context.Context, name string, key []byte) error {
	if _, err := d.Path(name); err != nil {
		return err
	}
	if _, err := os.Stat(d.Dir); errors.Is(err, fs.ErrNotExist) {
		if err := os.MkdirAll(d.Dir, 0o700); err != nil {
			return err
		}
		atomicfile.Belong(d.Dir, filepath.Dir(d.Dir))
	}
	return d.Store.Put(ctx, name, key)
}

// Delete implements Store.
func (d dir) Delete(ctx context.Context, name string) error {
	path, err := d.Path(name)
	if err != nil {
		return err
	}
	if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
		info, err := f.Stat()
		if err == nil {
			_, err = f.Write(make([]byte, info.Size()))
		}
		if err = errors.Join(err, atomicfile.Sync(f), f.Close()); err != nil {
			return err
		}
	}
	return d.Store.Delete(ctx, name)
}
