// Package keystore stores per-machine data keys outside the database file. Each machine of a kind
// with Kind.Erasable has its own key, which encrypts its records, snapshots and head. Purging the
// machine deletes the key, so that no one can read what remains of the machine in the file, in
// backups, in mirrors or in archives.
//
// Losing the key store means losing all of its machines, so use one that outlives the host, such as
// a bucket. A copy of a key store is no substitute: it lacks the keys of later machines, and still
// has those of machines that were purged since. A purged machine is erased only when its key is
// gone from every copy.
//
// The database fetches a machine's key once, when it loads the machine into memory. The request
// times out after 10 seconds. A list, query or feed reads up to 64 keys concurrently. A key is
// stored before its machine's first write, so no such machine can be created or loaded while the
// key store is down.
//
// You can enable Erasable for a kind that already has machines: each is encrypted starting with its
// next write. If you disable it, the machines that have a key keep it. Calls on a machine whose key
// is missing return an error that matches [ErrNoKey].
//
// The records and snapshots of an erasable kind cannot be compressed, and each record takes about
// 60 bytes more. A query reads all records of such a kind in its time range.
//
// To move from a [Dir] to a bucket, stop the server and copy the directory's files to the prefix
// that savepoint.Options.KeyStoreURL names.
//
// # Several databases
//
// Several databases may share a key store, an archive and mirrors, because Purge deletes only the
// data that belongs to its own database.
//
// A copy of a database file needs care, because the copy uses the same keys, archived records and
// mirrored snapshots as the original. What Purge does with this shared data depends on where the
// copy is opened:
//   - A restored backup or a salvaged file with the original's host name and path replaces the
//     original, so Purge deletes the shared data. A copy by a program such as cp does not.
//   - A copy on any host also replaces the original if it has taken over the original's continuous
//     backup, that is, if it holds the lease on the backup at Options.Backup.URL. Purge then
//     deletes the shared data too. A backup is identified by its bucket, prefix and endpoint, so
//     give all servers the same host name for the object store. Credentials, style and region do
//     not matter, except that AWS in China and GovCloud are separate object stores.
//   - In any other copy, Purge keeps the shared data, and returns an error that lists what it kept.
//     If no other database needs that data, declare this with Options.OnlyUser
//     (OUTSIDE_ONLY_USER=true in the environment), and purge again. Open warns of such a copy.
//
// A disk that is opened on another host and at another path is a copy too, whether it was cloned or
// moved. A moved disk regains its data through the lease at the same URL as before, or through
// Options.OnlyUser. It needs OnlyUser if its first Open with that URL did not hold the lease, as
// during an outage or a handover, and for what it has stored while it was a copy.
//
// Purge also keeps data that does not record which database it belongs to, unless Options.OnlyUser
// is set.
//
// After you have moved a file's data to an engine, configure the same key store, archive and
// mirrors as for the file. Set Options.OnlyUser once the file is out of use.
//
// A copy can be mistaken for the original while the original is still in use. This happens to a
// cloned volume or pod at the same path on any host, under the same host name if nothing is at the
// old path, and if it wins the backup's lease. Give such a copy its own backup, key store, archive
// and mirrors; otherwise its purges delete data that the original needs.
package keystore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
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
// subdirectories. A name has at most 244 characters, which are letters, digits, "-", "_", "%" and
// "/".
type Store interface {
	// Put stores a key durably, replacing any key with that name. The slice is valid only until Put
	// returns.
	Put(ctx context.Context, name string, key []byte) error
	// Get returns the named key. If there is none, the error matches fs.ErrNotExist, and if access is
	// denied, fs.ErrPermission. A projection takes other errors for an outage, and waits.
	Get(ctx context.Context, name string) ([]byte, error)
	// Delete removes a key durably, so that it can no longer be read. It is not an error if there
	// is none.
	Delete(ctx context.Context, name string) error
}

// Dir returns a Store that keeps each key in a file under the directory path. The directory is
// created when the first key is stored, and only its owner can read it. Do not put it next to the
// database file: a backup of that disk would contain both the encrypted data and the keys, so
// purged machines would stay readable.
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
