package encryption

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"log/slog"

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
type Key struct{ secret *secret }

// secret holds the material from which a key's ciphers are derived.
type secret struct {
	id    uint32
	block cipher.Block
	mask  [aes.BlockSize]byte // K1 of CMAC
}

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
	block, err := aes.NewCipher(random)
	if err != nil {
		return Key{}, fmt.Errorf("%w %d: %w", ErrKey, id, err)
	}
	s := &secret{id: id, block: block}
	block.Encrypt(s.mask[:], s.mask[:])
	carry := byte(0)
	for i := len(s.mask) - 1; i >= 0; i-- {
		s.mask[i], carry = s.mask[i]<<1|carry, s.mask[i]>>7
	}
	s.mask[len(s.mask)-1] ^= carry * 0x87
	return Key{s}, nil
}

// ID returns the key's ID, or 0 for the zero Key.
func (k Key) ID() uint32 {
	if k.secret == nil {
		return 0
	}
	return k.secret.id
}

// NonceLen is the length in bytes of an XAES-256-GCM nonce, and PrefixLen is the length of the
// nonce's first part. [Key.Cipher] derives an AES-256-GCM cipher from that first part. The
// remaining bytes are the nonce to pass to the derived cipher.
const (
	PrefixLen = 12
	NonceLen  = PrefixLen + 12
)

// Cipher derives an AES-256-GCM cipher from the key and from prefix, which is the first part of an
// XAES-256-GCM nonce. Pass the rest of the nonce to the cipher's Seal and Open methods. The cipher
// is safe for concurrent use.
func (k Key) Cipher(prefix [PrefixLen]byte) cipher.AEAD {
	var derived [SecretLen]byte
	for i := range 2 { // the KDF in counter mode of NIST SP 800-108r1, with CMAC
		half := derived[i*aes.BlockSize:][:aes.BlockSize]
		half[1], half[2] = byte(i+1), 'X'
		copy(half[4:], prefix[:])
		for j := range half {
			half[j] ^= k.secret.mask[j]
		}
		k.secret.block.Encrypt(half, half)
	}
	block, err := aes.NewCipher(derived[:])
	if err == nil {
		var aead cipher.AEAD
		if aead, err = cipher.NewGCM(block); err == nil {
			return aead
		}
	}
	panic(err) // unreachable: the key has a valid length
}

// Check returns an 8-byte check value that identifies the secret without revealing anything about
// it.
func (k Key) Check() (sum [8]byte) {
	var prefix [PrefixLen]byte // Stored values have random prefixes, so none uses this one.
	copy(sum[:], k.Cipher(prefix).Seal(nil, make([]byte, NonceLen-PrefixLen), nil, []byte("savepoint key")))
	return sum
}

// String returns "key" followed by the ID.
func (k Key) String() string { return fmt.Sprint("key ", k.ID()) }

// GoString returns the same text as String.
func (k Key) GoString() string { return k.String() }

// LogValue returns the result of String as a slog.Value.
func (k Key) LogValue() slog.Value { return slog.StringValue(k.String()) }
