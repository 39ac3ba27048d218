// Package xaes derives the ciphers of XAES-256-GCM (https://c2sp.org/XAES-256-GCM) from the secret
// in an encryption.Key.
package xaes

import (
	"crypto/aes"
	"crypto/cipher"

	"github.com/liap-tui/savepoint/internal/bridge/unexported"
)

// secretLen is the length of a secret in bytes.
const secretLen = 32

// A Secret holds the material from which a key's ciphers are derived.
type Secret struct {
	block cipher.Block
	mask  [aes.BlockSize]byte // K1 of CMAC
}

// Of returns the Secret of an encryption.Key.
func Of(key unexported.Holder[*Secret]) *Secret { return unexported.Get(key) }

// New returns the Secret for random, which it does not retain.
func New(random *[secretLen]byte) *Secret {
	block, _ := aes.NewCipher(random[:]) // It rejects only an invalid length.
	s := &Secret{block: block}
	block.Encrypt(s.mask[:], s.mask[:])
	carry := byte(0)
	for i := len(s.mask) - 1; i >= 0; i-- {
		s.mask[i], carry = s.mask[i]<<1|carry, s.mask[i]>>7
	}
	s.mask[len(s.mask)-1] ^= carry * 0x87
	return s
}

// NonceLen is the length in bytes of an XAES-256-GCM nonce, and PrefixLen is the length of the
// nonce's first part. [Secret.Cipher] derives an AES-256-GCM cipher from that first part. The
// remaining bytes are the nonce to pass to the derived cipher.
const (
	PrefixLen = 12
	NonceLen  = PrefixLen + 12
)

// Cipher derives an AES-256-GCM cipher from s and from prefix, which is the first part of an
// XAES-256-GCM nonce. Pass the rest of the nonce to the cipher's Seal and Open methods. The cipher
// is safe for concurrent use.
func (s *Secret) Cipher(prefix [PrefixLen]byte) cipher.AEAD {
	var derived [secretLen]byte
	for i := range 2 { // the KDF in counter mode of NIST SP 800-108r1, with CMAC
		half := derived[i*aes.BlockSize:][:aes.BlockSize]
		half[1], half[2] = byte(i+1), 'X'
		copy(half[4:], prefix[:])
		for j := range half {
			half[j] ^= s.mask[j]
		}
		s.block.Encrypt(half, half)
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
func (s *Secret) Check() (sum [8]byte) {
	var prefix [PrefixLen]byte // Stored values have random prefixes, so none uses this one.
	copy(sum[:], s.Cipher(prefix).Seal(nil, make([]byte, NonceLen-PrefixLen), nil, []byte("savepoint key")))
	return sum
}
