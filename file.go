package savepoint

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/record"
)

// KeyUse returns how much of the file is encrypted with which key of [Options.Encryption], in the order of their ids; id 0 is what could be
// encrypted and is not. A key may be removed from where it is kept if neither the file nor a backup, an archive or a mirror that is still wanted needs it. It reads the whole
// file as [DB.Buckets] does, and also works in a file opened for reading. If the engine does not encrypt, the error is ErrUnsupported.
func (db *DB) KeyUse(ctx context.Context) ([]engine.KeyUse, error) {
	return db.keys("key use of", func(r engine.Rekeyer) ([]engine.KeyUse, error) { return r.KeyUse(ctx) })
}

// Rekey takes the current key of [Options.Encryption], with which everything is encrypted from then on, and encrypts with it what the file has from earlier keys, and
// what is not encrypted yet. Reads and writes go on meanwhile. It returns what [DB.KeyUse] returns at the end: a key that is not in it is not needed
// by the file any more. After an error, or a ctx that ends, another call goes on with the rest.
// What archives and mirrors have stays as it is: it needs the earlier keys. The error matches ErrKey if Options.Encryption is not set or has no current key, and ErrUnsupported if the engine does not encrypt.
//
// Freed pages and the journal still hold older bytes until they are used again, or until [DB.Vacuum]. A backup has none of them.
func (db *DB) Rekey(ctx context.Context) ([]engine.KeyUse, error) {
	return db.keys("encrypt", func(r engine.Rekeyer) ([]engine.KeyUse, error) {
		use, err := r.Rekey(ctx)
		if err == nil {
			err = db.outside.Renew()
		}
		return use, err
	})
}

func (db *DB) keys(doing string, call func(engine.Rekeyer) ([]engine.KeyUse, error)) ([]engine.KeyUse, error) {
	if db.closed.Load() {
		return nil, ErrClosed
	}
	r, ok := contract.As[engine.Rekeyer](db.eng)
	if !ok {
		return nil, outwardf("%s %s: %w: the engine does not encrypt", doing, db.path, ErrUnsupported)
	}
	use, err := call(r)
	if err != nil {
		return nil, outwardf("%s %s: %w", doing, db.path, err)
	}
	return use, nil
}

// libraryVersion is recorded in new files, for information only. Between releases it is the next
// version followed by "-dev".
const libraryVersion = "0.3.0-dev"

// openFile opens the engine of the file at path with those options that concern the file. s may be nil.
func openFile(path string, o *Options, s engine.Subscriber) (engine.Engine, error) {
	e, err := bolt.Open(path, &bolt.Options{Subscriber: s, ReadOnly: o.ReadOnly, MustExist: o.MustExist, AcceptLostPages: o.AcceptLostPages, AdoptCopy: o.AdoptCopy, LockTimeout: o.LockTimeout, NoCompression: o.NoCompression,
		Keys: o.Encryption, Logger: o.Logger, Version: libraryVersion, Journal: o.Journal})
	if err != nil {
		if text := " " + err.Error(); !strings.Contains(text, " "+path+":") && !strings.Contains(text, " "+path+" ") { // most errors of the engine name the file
			err = fmt.Errorf("open %s: %w", path, err)
		}
		return nil, err
	}
	hidden, err := bolt.HideIDs(e, o.HideIDs)
	if err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return hidden, nil
}

// keyOf returns the engine's key of a machine.
func keyOf(kind, id string) string { return record.MachineKey(kind, id) }

// splitKey is the opposite of keyOf.
func splitKey(key string) (kind, id string, ok bool) { return record.SplitMachineKey(key) }

// maxID is the longest id and the longest name of a kind, in bytes.
const maxID = 255

func checkID(id string) error {
	for i := range len(id) { // an id of printable ASCII needs no further check
		if c := id[i]; c < 0x20 || c >= 0x7f {
			return badID(id)
		}
	}
	if id == "" || len(id) > maxID {
		return badID(id)
	}
	return nil
}

func badID(id string) error {
	if err := checkName(id); err != nil {
		return fmt.Errorf("%w: %.60q: %w", ErrBadID, id, err)
	}
	return nil
}

// checkName says what is wrong with a name or an id.
func checkName(s string) error {
	switch {
	case s == "":
		return errors.New("it is empty")
	case len(s) > maxID:
		return fmt.Errorf("it has %d bytes, more than %d", len(s), maxID)
	case !utf8.ValidString(s):
		return errors.New("it is not valid UTF-8")
	}
	for i, r := range s {
		if unicode.IsControl(r) {
			return fmt.Errorf("it has the control character %U at byte %d", r, i)
		}
	}
	return nil
}

// Notes are the few values that the database stores in addition to its machines. Package kindnote
// and projectionnotes.go define further names.
const (
	noteAges    = record.NoteAges    // how old records are, see ages
	noteKinds   = record.NoteKinds   // the last number that a kind got
	noteFeed    = record.NoteFeed    // the position of a reader of the feed, by its name
	noteMirrors = record.NoteMirrors // the purged machines that a mirror may still have
	noteClaim   = record.NoteOutside // what lies outside of the file and belongs to the database, see package claim
)

// longestFeedName bounds the name of a feed's position.
const longestFeedName = 255

func feedNoteName(name string) (string, error) {
	if name == "" || len(name) > longestFeedName {
		return "", fmt.Errorf("%w: the name of a feed's position has %d bytes, not 1 to %d", ErrBadID, len(name), longestFeedName)
	}
	return noteFeed + name, nil
}
