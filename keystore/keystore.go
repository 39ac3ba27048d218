// Package keystore keeps the data keys of machines outside of the database's file. Each machine of a kind with Kind.Erasable
// has a key of its own, with which its records, snapshots and head are encrypted. To purge the machine deletes the key: what is left of
// the machine in the file, in backups, mirrors and archives cannot be read any more, by anybody.
//
// A lost key store is the loss of all its machines. A copy of it is needed as much as a backup of the file, and it has to be a copy
// that forgets: a key that a purge has deleted must leave the copies as well, within the time after which a machine has to be forgotten.
//
// A key store is asked once for a machine that is not in memory, and has 10 seconds to answer.
//
// # Several databases
//
// Databases may share a key store, an archive and mirrors: Purge deletes only what is the database's own. A copy reads
// what its original has there, and becomes the original if it lies in its place, as a restored backup does.
//
//   - Anywhere else Purge in a copy leaves what the original needs, and returns an error that names it. The same holds
//     for games that version 0.1.0 has stored, which gave equal names to the games of all databases. If no other
//     database needs them, set OUTSIDE_ONLY_USER=true, and purge again.
//   - A cloned volume or a pod with an equal path and host name counts as the original, and so does a copy in the place
//     of a file that was moved. Give such a copy a key store, an archive and mirrors of its own; otherwise a Purge in
//     it deletes what the other one needs.
package keystore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/liap-tui/savepoint/internal/atomicfile"
)

// ErrNoKey is matched when a machine cannot be read or written because its key is missing, or because the key store does not answer. Nothing was changed, and
// the machine is not damaged: with its key it is there again.
var ErrNoKey = errors.New("savepoint: key of a machine")

// Store keeps keys by name. The database calls its methods while a machine is locked, and waits for each at most 10 seconds. They may be called
// from several goroutines. A panic counts as an error.
//
// A name has the form kind/xx/id. It consists of at most 244 letters, digits, and the characters - _ % and /.
type Store interface {
	// Put stores a key durably, and replaces the one that has the name. The bytes are lent until Put returns.
	Put(ctx context.Context, name string, key []byte) error
	// Get returns the key that has the name. If there is none, the error matches fs.ErrNotExist.
	Get(ctx context.Context, name string) ([]byte, error)
	// Delete removes a key durably, so that nobody can read it any more. That there is none is not an error.
	Delete(ctx context.Context, name string) error
}

// Dir returns a Store with a file for each key below the directory path, which only its owner can read. It is made when the first key is
// stored. The directory must not be beside the database's file, where a backup of the disk would take both.
//
// Delete overwrites the file before it removes it. A disk that writes each block to a new place, as flash storage does, may keep the old one for a while.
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
