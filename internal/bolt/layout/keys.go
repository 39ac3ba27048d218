package layout

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
)

// KeyCheck identifies an encryption key that values in the file may be encrypted with. The file's
// identity holds a list of them. A key is listed before the first value is encrypted with it, and
// is removed from the list after the last such value is gone.
type KeyCheck struct {
	ID  uint32
	Sum [8]byte // of encryption.Key.Check
}

// The keys are listed in a field of the file's identity, each as a 4-byte ID and an 8-byte check
// value.
const (
	fieldKeys   = 2
	keyCheckLen = 12
	MaxKeys     = 64 // the value has at most LongestMeta bytes
)

// appendKeys appends the list of fields that ends the file's identity. It contains one field with
// all of keys, or no field if keys is empty.
func appendKeys(b []byte, keys []KeyCheck) []byte {
	if len(keys) == 0 {
		return format.AppendNoFields(b)
	}
	var all []byte
	for _, k := range keys {
		all = append(binary.BigEndian.AppendUint32(all, k.ID), k.Sum[:]...)
	}
	return format.AppendField(b, fieldKeys, all)
}

// parseKeys parses the fields that appendKeys writes.
func parseKeys(b []byte) (keys []KeyCheck, err error) {
	all, err := format.Field(b, fieldKeys)
	if err == nil && len(all)%keyCheckLen != 0 {
		err = fmt.Errorf("the list of encryption keys has an invalid length of %d bytes", len(all))
	}
	if err != nil {
		return nil, err
	}
	for ; len(all) > 0; all = all[keyCheckLen:] {
		keys = append(keys, KeyCheck{binary.BigEndian.Uint32(all), [8]byte(all[4:])})
	}
	return keys, nil
}

// UseCurrentKey makes a keyring encrypt new values with the current key of its source. It does
// nothing if keys is nil, or if another user of the keyring has already selected a key.
func UseCurrentKey(keys *format.Keyring) error {
	if keys == nil || keys.Used() > 0 {
		return nil
	}
	key, err := keys.Current()
	if err == nil {
		keys.Use(key)
	}
	return err
}

// CheckKeys returns an error if a key that the file needs is missing, or if its ID now refers to a
// different key.
func (f *Identity) CheckKeys(keys *format.Keyring) error {
	if len(f.Keys) == 0 {
		return nil
	}
	if keys == nil {
		return fmt.Errorf("%w: the file is encrypted, and no keys were set: nothing was changed", encryption.ErrKey)
	}
	for _, k := range f.Keys {
		key, err := keys.Key(k.ID)
		if err != nil {
			return fmt.Errorf("the file needs key %d: %w: nothing was changed", k.ID, err)
		}
		if xaes.Of(key).Check() != k.Sum {
			return fmt.Errorf("%w %d is not the one that the file was encrypted with: nothing was changed", encryption.ErrKey, k.ID)
		}
	}
	return nil
}

// CheckCurrentKey returns an error if the key that encrypts new values cannot be added to the list.
func (f *Identity) CheckCurrentKey(keys *format.Keyring) error {
	trial := Identity{Keys: slices.Clone(f.Keys)}
	_, err := trial.AddCurrentKey(keys)
	return err
}

// AddCurrentKey adds the key that encrypts new values, if there is one, to the identity's list of
// keys. added reports whether the list changed.
func (f *Identity) AddCurrentKey(keys *format.Keyring) (added bool, err error) {
	if keys.Used() == 0 {
		return false, nil
	}
	key, err := keys.Key(keys.Used())
	if err != nil {
		return false, err
	}
	return f.AddKey(key)
}

// AddKey adds a key to the file's list. added is false if it was already listed.
func (f *Identity) AddKey(key encryption.Key) (added bool, err error) {
	check := KeyCheck{key.ID(), xaes.Of(key).Check()}
	at := slices.IndexFunc(f.Keys, func(k KeyCheck) bool { return k.ID == check.ID })
	switch {
	case at >= 0 && f.Keys[at] != check:
		return false, fmt.Errorf("%w %d has a different secret than before: use a new ID for the new secret", encryption.ErrKey, check.ID)
	case at >= 0:
		return false, nil
	case len(f.Keys) == MaxKeys:
		return false, fmt.Errorf("%w %d cannot be added: the file would have %d keys, which exceeds the limit: re-encrypt the data that uses older keys", encryption.ErrKey, check.ID, MaxKeys+1)
	}
	f.Keys = append(f.Keys, check)
	return true, nil
}

// ReencryptValue encrypts the value under the key k in t with the current key. It skips a value that
// is corrupt or missing.
func ReencryptValue(w *Writer, t *buckets.Tree, k []byte) error {
	switch tx := w.Tx; t {
	case &tx.Meta, &tx.Counters, &tx.Dictionaries, &tx.Copies:
		v, err := Reencrypted(tx, t.Get(k))
		if err != nil {
			return nil
		}
		return t.Put(k, v)
	case &tx.Machines:
		h, err := OpenHead(t.Get(k), k, tx.Keys)
		if err != nil {
			return nil
		}
		return w.PutHead(string(k), &h)
	}
	return reencryptPieces(w, t, k)
}

// Reencrypted re-encrypts a stored note, a dictionary or the machine counts, with the
// transaction's cipher.
func Reencrypted(tx *buckets.Tx, v []byte) ([]byte, error) {
	h, payload, err := format.ParseSealed(v, MaxValue)
	if err == nil {
		payload, _, err = tx.Keys.Open(nil, &h, payload)
	}
	if err != nil {
		return nil, err
	}
	if h.Type == format.TypeDictionary {
		h.Number = 0 // It holds the dictionary's ID, which is a checksum of the plaintext.
	}
	return tx.Cipher().AppendValue(nil, h, payload, nil), nil
}

// reencryptPieces re-encrypts a value that may be split into pieces, such as a block or a snapshot.
// Like ReencryptValue, it skips a corrupt or missing value.
func reencryptPieces(w *Writer, t *buckets.Tree, k []byte) error {
	number, seq, _, ok := buckets.SplitValueKey(k)
	if !ok {
		return nil
	}
	h, payload, err := JoinPieces(t, new(format.Joiner), number, seq, MaxValue)
	if err != nil || h.Number != number || h.Seq != seq {
		return nil
	}
	if _, err := w.Remove(t, number, seq, seq); err != nil {
		return err
	}
	return w.PutEncoded(t, h, payload)
}
