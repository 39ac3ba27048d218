package bolt

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
)

// keyCheck identifies an encryption key that values in the file may be encrypted with. The file's
// identity holds a list of them. A key is listed before the first value is encrypted with it, and
// is removed from the list after the last such value is gone.
type keyCheck struct {
	id  uint32
	sum [8]byte // of encryption.Key.Check
}

// The keys are listed in a field of the file's identity, each as a 4-byte ID and an 8-byte check
// value.
const (
	fieldKeys   = 2
	keyCheckLen = 12
	maxKeys     = 64 // the value has at most longestMeta bytes
)

// appendKeys appends the list of fields that ends the file's identity. It contains one field with
// all of keys, or no field if keys is empty.
func appendKeys(b []byte, keys []keyCheck) []byte {
	if len(keys) == 0 {
		return format.AppendNoFields(b)
	}
	var all []byte
	for _, k := range keys {
		all = append(binary.BigEndian.AppendUint32(all, k.id), k.sum[:]...)
	}
	return format.AppendField(b, fieldKeys, all)
}

// parseKeys parses the fields that appendKeys writes.
func parseKeys(b []byte) (keys []keyCheck, err error) {
	all, err := format.Field(b, fieldKeys)
	if err == nil && len(all)%keyCheckLen != 0 {
		err = fmt.Errorf("the list of encryption keys has an invalid length of %d bytes", len(all))
	}
	if err != nil {
		return nil, err
	}
	for ; len(all) > 0; all = all[keyCheckLen:] {
		keys = append(keys, keyCheck{binary.BigEndian.Uint32(all), [8]byte(all[4:])})
	}
	return keys, nil
}

// useCurrentKey makes the keyring encrypt new values with the current key of Options.Keys. It does
// nothing if another engine that shares the keyring has already selected a key. It is called before
// the file is touched.
func (c *config) useCurrentKey() error {
	if c.keys.Used() > 0 || c.keys == nil {
		return nil
	}
	key, err := c.keys.Current()
	if err == nil {
		c.keys.Use(key)
	}
	return err
}

// checkKeys returns an error if a key that the file needs is missing, or if its ID now refers to a
// different key.
func (c *config) checkKeys(keys []keyCheck) error {
	if c.withoutKeys || len(keys) == 0 {
		return nil
	}
	if c.keys == nil {
		return fmt.Errorf("%w: the file is encrypted, and no keys were set: nothing was changed", encryption.ErrKey)
	}
	for _, k := range keys {
		key, err := c.keys.Key(k.id)
		if err != nil {
			return fmt.Errorf("the file needs key %d: %w: nothing was changed", k.id, err)
		}
		if xaes.Of(key).Check() != k.sum {
			return fmt.Errorf("%w %d is not the one that the file was encrypted with: nothing was changed", encryption.ErrKey, k.id)
		}
	}
	return nil
}

// checkCurrentKey returns an error if the key that encrypts new values cannot be added to the list
// of a file with the given identity.
func (c *config) checkCurrentKey(identity fileIdentity) error {
	identity.keys = slices.Clone(identity.keys)
	_, err := identity.addCurrentKey(c.keys)
	return err
}

// addCurrentKey adds the key that encrypts new values, if there is one, to the identity's list of
// keys. added reports whether the list changed.
func (f *fileIdentity) addCurrentKey(keys *format.Keyring) (added bool, err error) {
	if keys.Used() == 0 {
		return false, nil
	}
	key, err := keys.Key(keys.Used())
	if err != nil {
		return false, err
	}
	return f.addKey(key)
}

// addKey adds a key to the file's list. added is false if it was already listed.
func (f *fileIdentity) addKey(key encryption.Key) (added bool, err error) {
	check := keyCheck{key.ID(), xaes.Of(key).Check()}
	at := slices.IndexFunc(f.keys, func(k keyCheck) bool { return k.id == check.id })
	switch {
	case at >= 0 && f.keys[at] != check:
		return false, fmt.Errorf("%w %d has a different secret than before: use a new ID for the new secret", encryption.ErrKey, check.id)
	case at >= 0:
		return false, nil
	case len(f.keys) == maxKeys:
		return false, fmt.Errorf("%w %d cannot be added: the file would have %d keys, which exceeds the limit: re-encrypt the data that uses older keys", encryption.ErrKey, check.id, maxKeys+1)
	}
	f.keys = append(f.keys, check)
	return true, nil
}
