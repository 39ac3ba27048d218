package encryption

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// ErrKey means that an encryption key is missing or unreadable, or is not the key that the file was
// encrypted with. A call that fails with ErrKey has changed nothing.
var ErrKey = errors.New("savepoint: encryption key")

// Keys supplies a database's encryption keys.
//
// Its methods may be slow, because ordinary reads and writes do not wait for them. Only these
// operations do:
//
//   - savepoint.Open, DB.Rekey, backup.Restore, salvage.File, and Store.Recover when it restores a
//     backup. They call the methods in the caller's goroutine.
//   - The first read that needs an earlier key to decrypt data from an archive or a mirror.
//
// A panic in a method is returned as an error that matches ErrKey.
type Keys interface {
	// Current returns the key that new values are encrypted with.
	Current() (Key, error)
	// Key returns the key with the given ID, to decrypt older values.
	Key(id uint32) (Key, error)
}

// SecretLen is the length of a key's secret in bytes.
const SecretLen = 32

// A Key is a secret for XAES-256-GCM (https://c2sp.org/XAES-256-GCM), together with the ID by which
// encrypted values refer to it. Printing or logging a Key does not reveal the secret. A Key may be
// copied and is safe for concurrent use. The zero value is not a valid key.
type Key struct {
	id uint32
	secretSlot
}

// secretSlot holds the result of [xaes.Of].
type secretSlot = unexported.Slot[*xaes.Secret]

// NewKey returns a key with the given ID, which must not be 0. The parameter random is the key's
// secret, and must contain SecretLen random bytes. NewKey does not retain that slice, so the caller
// may overwrite it afterwards.
func NewKey(id uint32, random []byte) (Key, error) {
	if id == 0 {
		return Key{}, fmt.Errorf("%w: the ID is 0: use a positive integer", ErrKey)
	}
	if len(random) != SecretLen {
		return Key{}, fmt.Errorf("%w %d has a secret of %s: use %d random bytes", ErrKey, id, plural.Count(len(random), "byte"), SecretLen)
	}
	k := Key{id: id}
	unexported.Set(&k.secretSlot, xaes.New((*[SecretLen]byte)(random)))
	return k, nil
}

// ID returns the key's ID, or 0 for the zero Key.
func (k Key) ID() uint32 { return k.id }

// String returns "key" followed by the ID.
func (k Key) String() string { return fmt.Sprint("key ", k.ID()) }

// GoString returns the same text as String.
func (k Key) GoString() string { return k.String() }

// LogValue returns the result of String as a slog.Value.
func (k Key) LogValue() slog.Value { return slog.StringValue(k.String()) }
