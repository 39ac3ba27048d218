// Package siv implements AES-SIV (RFC 5297), a deterministic encryption mode without a nonce: equal
// plaintexts have equal ciphertexts.
package siv

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"errors"
	"fmt"
)

// KeyLen is the length in bytes of a key for AES-SIV with AES-256, which consists of two AES keys.
const KeyLen = 64

// Overhead is the number of bytes by which a ciphertext is longer than its plaintext.
const Overhead = aes.BlockSize

type block = [aes.BlockSize]byte

// Cipher encrypts with one key. It is safe for concurrent use.
type Cipher struct {
	mac, ctr    cipher.Block
	whole, part block // the CMAC subkeys for a full and a partial last block
}

// New returns a Cipher for key, each half of which is an AES key.
func New(key []byte) (*Cipher, error) {
	mac, err := aes.NewCipher(key[:len(key)/2])
	if err != nil {
		return nil, err
	}
	ctr, err := aes.NewCipher(key[len(key)/2:])
	if err != nil {
		return nil, err
	}
	c := &Cipher{mac: mac, ctr: ctr}
	mac.Encrypt(c.whole[:], c.whole[:])
	c.whole = double(c.whole)
	c.part = double(c.whole)
	return c, nil
}

// double is the dbl operation of RFC 5297: it multiplies b by x in the finite field GF(2^128).
func double(b block) block {
	carry := byte(0)
	for i := len(b) - 1; i >= 0; i-- {
		top := b[i] >> 7
		b[i] = b[i]<<1 | carry
		carry = top
	}
	b[len(b)-1] ^= carry * 0x87
	return b
}

func xor(a, b block) block {
	subtle.XORBytes(a[:], a[:], b[:])
	return a
}

// cmac returns the CMAC of b.
func (c *Cipher) cmac(b []byte) (sum block) {
	for ; len(b) > len(sum); b = b[len(sum):] {
		subtle.XORBytes(sum[:], sum[:], b)
		c.mac.Encrypt(sum[:], sum[:])
	}
	var last block
	copy(last[:], b)
	key := c.whole
	if len(b) < len(last) {
		last[len(b)] = 0x80
		key = c.part
	}
	sum = xor(xor(sum, last), key)
	c.mac.Encrypt(sum[:], sum[:])
	return sum
}

// vector returns the synthetic initialization vector of a plaintext.
func (c *Cipher) vector(additional, text []byte) block {
	sum := xor(double(c.cmac(make([]byte, aes.BlockSize))), c.cmac(additional))
	if len(text) >= len(sum) {
		end := append([]byte{}, text...)
		subtle.XORBytes(end[len(end)-len(sum):], end[len(end)-len(sum):], sum[:])
		return c.cmac(end)
	}
	var last block
	last[copy(last[:], text)] = 0x80
	sum = xor(double(sum), last)
	return c.cmac(sum[:])
}

func (c *Cipher) crypt(v block, dst, src []byte) {
	v[8] &= 0x7f
	v[12] &= 0x7f
	cipher.NewCTR(c.ctr, v[:]).XORKeyStream(dst, src)
}

// Seal encrypts text and appends the result to dst. Open needs the same additional data.
func (c *Cipher) Seal(dst, text, additional []byte) []byte {
	v := c.vector(additional, text)
	dst = append(dst, v[:]...)
	at := len(dst)
	dst = append(dst, text...)
	c.crypt(v, dst[at:], text)
	return dst
}

var errSum = errors.New("the data was not encrypted with this key")

// Open decrypts and authenticates sealed, and appends the plaintext to dst.
func (c *Cipher) Open(dst, sealed, additional []byte) ([]byte, error) {
	if len(sealed) < Overhead {
		return nil, fmt.Errorf("ciphertext of %d bytes is too short", len(sealed))
	}
	text := make([]byte, len(sealed)-Overhead)
	c.crypt(block(sealed), text, sealed[Overhead:])
	if v := c.vector(additional, text); subtle.ConstantTimeCompare(v[:], sealed[:Overhead]) == 0 {
		return nil, errSum
	}
	return append(dst, text...), nil
}
