// Package idcipher encrypts the IDs in machine keys. The encryption is deterministic, so that an ID can
// be looked up, and leaves the kind readable.
package idcipher

import (
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/siv"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// An Cipher encrypts and decrypts the IDs in machine keys.
type Cipher struct{ siv *siv.Cipher }

// NewSecret returns a new secret for New.
func NewSecret() []byte {
	secret := make([]byte, siv.KeyLen)
	rand.Read(secret)
	return secret
}

// New returns the cipher for a file's secret.
func New(secret []byte) (*Cipher, error) {
	c, err := siv.New(secret)
	if err != nil {
		return nil, err
	}
	return &Cipher{c}, nil
}

// Hide encrypts the ID in a machine key, and returns the key under which the machine is stored.
func (c *Cipher) Hide(key string) string {
	kind, id := splitKindAndID(key)
	return string(c.siv.Seal([]byte(kind), []byte(id), []byte(kind)))
}

// Show reverses hide: it decrypts the ID in a stored machine key. A corrupt key is returned
// unchanged.
func (c *Cipher) Show(stored string) string {
	kind, id, ok := record.SplitMachineKey(stored)
	if !ok {
		return stored
	}
	prefix := stored[:1+len(kind)]
	text, err := c.siv.Open(nil, []byte(id), []byte(prefix))
	if err != nil {
		return stored
	}
	if kind == "" {
		return string(text)
	}
	return prefix + string(text)
}

// splitKindAndID splits a machine key into its encoded kind and its ID. If the key has no kind, the
// entire key is the ID, and kind is the encoding of an empty name.
func splitKindAndID(key string) (kind, id string) {
	if name, id, ok := record.SplitMachineKey(key); ok && name != "" {
		return key[:len(key)-len(id)], id
	}
	return "\x00", key
}

// HideRange converts the arguments of a scan. It returns the stored key after which the scan begins.
// prefix must be empty, or be the part of a key that encodes the kind.
func (c *Cipher) HideRange(prefix, after string) (stored string, err error) {
	prefixKind, prefixID := splitKindAndID(prefix)
	onlyKind := prefixKind == prefix && prefixID == ""
	if prefix != "" && !onlyKind {
		return "", fmt.Errorf("%w: listing by prefix does not work with HideIDs, which encrypts the IDs: list without a prefix", engine.ErrUnsupported)
	}
	switch kind, id := splitKindAndID(after); {
	case after == "" || id == "":
		return after, nil
	case id == strings.Repeat("\xff", len(id)): // after all IDs of the kind
		return kind + strings.Repeat("\xff", len(id)+siv.Overhead), nil
	}
	return c.Hide(after), nil
}
