package format

import (
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
)

// An encrypted payload starts with the data that its cipher is derived from, big-endian:
//
//	+----------+-------------------+--------------------------+--------+
//	| key id 4 | nonce 24          | the payload, encrypted   | tag 16 |
//	|          | prefix 12 | own 12|                          |        |
//	+----------+-------------------+--------------------------+--------+
//
// A payload is compressed first, then encrypted, then split into pieces. The tag also covers the
// value's header; see [appendBound].

// SealedLen is the number of bytes that encryption adds to a payload.
const SealedLen = sealedHeadLen + tagLen

// ErrKey indicates that a value needs a key that is unavailable.
var ErrKey = encryption.ErrKey

// Keyring holds the encryption keys of a file. It fetches each key from its source only once. A nil
// *Keyring has no keys: it encrypts nothing, and opening an encrypted value fails with an error
// that matches ErrKey. A Keyring is safe for concurrent use.
type Keyring struct {
	Changing pace.Mutex // held during a key change, until no older key is needed

	source  encryption.Keys
	current atomic.Pointer[encryption.Key] // the key for new values; nil before the first Use
	known   sync.Map                       // id -> encryption.Key
	derived [64]atomic.Pointer[derivedCipher]
	sealing atomic.Pointer[derivedCipher] // the cipher for the next sealer
}

// NewKeyring returns a keyring for the keys in source, or nil if source is nil.
func NewKeyring(source encryption.Keys) *Keyring {
	if source == nil {
		return nil
	}
	return &Keyring{source: source}
}

// Current fetches the current key from the source.
func (k *Keyring) Current() (encryption.Key, error) {
	key, err := ask(k.source.Current)
	if err == nil && key.ID() == 0 {
		err = fmt.Errorf("%w: the key source returned no key", ErrKey)
	}
	return key, err
}

// Use sets the key that new values are encrypted with.
func (k *Keyring) Use(key encryption.Key) {
	k.known.Store(key.ID(), key)
	k.current.Store(&key)
}

// Used returns the ID of the key that new values are encrypted with, or 0 if they are not
// encrypted. k may be nil.
func (k *Keyring) Used() uint32 {
	if k == nil || k.current.Load() == nil {
		return 0
	}
	return k.current.Load().ID()
}

// Key returns the key with the given ID. k may be nil.
func (k *Keyring) Key(id uint32) (encryption.Key, error) {
	if k == nil {
		return encryption.Key{}, fmt.Errorf("%w %d is needed, and none was set", ErrKey, id)
	}
	if key, ok := k.known.Load(id); ok {
		return key.(encryption.Key), nil
	}
	key, err := ask(func() (encryption.Key, error) { return k.source.Key(id) })
	if err == nil && key.ID() != id {
		err = fmt.Errorf("%w %d: the key source returned a key with a different ID: %v", ErrKey, id, key)
	}
	if err == nil {
		k.known.Store(id, key)
	}
	return key, err
}

// Open decrypts the payload of a value that is not split into pieces, and clears FlagEncrypted in
// h. An unencrypted payload is returned unchanged. An encrypted one is decrypted into scratch, so
// the result aliases newScratch, the buffer for the next call. bound must be the same additional
// authenticated data that was passed to Sealer.Seal.
func (k *Keyring) Open(scratch []byte, h *Header, payload []byte, bound ...[]byte) (opened, newScratch []byte, err error) {
	if h.Flags&FlagEncrypted == 0 {
		return payload, scratch, nil
	}
	scratch = append(scratch[:0], payload...)
	opened, err = k.open(h, scratch, bound...)
	h.Flags &^= FlagEncrypted
	return opened, scratch, err
}

// KeyID returns the ID of the key that a stored value is encrypted with, or 0 if it is not
// encrypted. ok is false for types of values that are never encrypted, and for any piece but the
// first. KeyID does not otherwise validate b.
func KeyID(b []byte) (id uint32, ok bool) {
	if len(b) < HeaderLen {
		return 0, false
	}
	h, at := PeekHeader(b), HeaderLen
	switch h.Type {
	case TypeHead:
		at += OpenHeadLen
	case TypeBlock, TypeSnapshot, TypeNote, TypeIndexPage, TypePageSummary, TypeDictionary, TypeCounts:
	default:
		return 0, false
	}
	if h.Flags&FlagPiece != 0 {
		if len(b) < at+pieceHeaderLen || binary.BigEndian.Uint32(b[at:]) > 0 {
			return 0, false
		}
		at += pieceHeaderLen
	}
	if h.Flags&FlagEncrypted == 0 || len(b) < at+keyIDLen {
		return 0, true
	}
	return binary.BigEndian.Uint32(b[at:]), true
}

// OpenHeadLen is the number of bytes at the start of a head's payload that stay in plaintext when
// the head is encrypted.
const OpenHeadLen = 28

// Sealer encrypts the values of one transaction or one journal group. Its first nonce is random,
// and each value uses the next one. A nonce is therefore not reused with a key, regardless of what
// was written before, even after a crash, in a restored backup or in a cloned virtual machine. A
// nil *Sealer encrypts nothing. A Sealer is not safe for concurrent use.
type Sealer struct {
	id    uint32
	nonce [xaes.NonceLen]byte
	aead  cipher.AEAD
	bound []byte // scratch
	buf   []byte // scratch
}

// Sealer returns a new sealer that uses the current key, or nil if there is no key. k may be nil.
func (k *Keyring) Sealer() *Sealer {
	if k == nil || k.current.Load() == nil {
		return nil
	}
	key := *k.current.Load()
	from := k.sealing.Load()
	if from == nil || from.id != key.ID() || from.sealers.Add(1) > sealersOfCipher {
		var prefix [xaes.PrefixLen]byte
		rand.Read(prefix[:])
		from = k.derive(key, prefix)
		k.sealing.Store(from)
	}
	s := &Sealer{id: key.ID(), aead: from.aead}
	copy(s.nonce[:], from.prefix[:])
	rand.Read(s.nonce[xaes.PrefixLen:])
	return s
}

// Seal encrypts the concatenation of payload and more, and sets FlagEncrypted in h, the header with
// which the result will be stored. bound is additional data that is authenticated but not included
// in the result. Decryption requires the same header and the same bound. The result is valid until
// the next use of s, which must not be nil.
func (s *Sealer) Seal(h *Header, payload, more []byte, bound ...[]byte) []byte {
	s.buf = s.seal(s.buf[:0], h, func(dst []byte) []byte { return append(append(dst, payload...), more...) }, bound...)
	h.Flags |= FlagEncrypted
	return s.buf
}

// AppendValue is like [AppendValue], but encrypts the payload first unless s is nil.
func (s *Sealer) AppendValue(dst []byte, h Header, payload, more []byte, bound ...[]byte) []byte {
	if s != nil {
		payload, more = s.Seal(&h, payload, more, bound...), nil
	}
	return AppendValue(dst, &h, payload, more)
}

// sealersOfCipher is the number of Sealers that share one derived cipher. They share it because
// deriving a cipher takes as long as encrypting a small journal group. Each Sealer starts at a
// random one of the cipher's 2^96 nonces, so the chance that two use the same nonce is negligible.
const sealersOfCipher = 1 << 16

// seal appends an encrypted payload to dst. It calls fill to append the plaintext, and encrypts
// those bytes in place.
func (s *Sealer) seal(dst []byte, h *Header, fill func(dst []byte) []byte, bound ...[]byte) []byte {
	b := binary.BigEndian.AppendUint32(dst, s.id)
	b = append(b, s.nonce[:]...)
	at := len(b)
	b = slices.Grow(fill(b), tagLen)
	s.bound = appendBound(s.bound[:0], h, bound)
	b = s.aead.Seal(b[:at], s.nonce[xaes.PrefixLen:], b[at:], s.bound)
	for i := len(s.nonce) - 1; i >= xaes.PrefixLen; i-- {
		s.nonce[i]++
		if s.nonce[i] != 0 {
			break
		}
	}
	return b
}

const (
	keyIDLen      = 4
	sealedHeadLen = keyIDLen + xaes.NonceLen
	tagLen        = 16
)

// derivedCipher is the cipher derived from a key for one nonce prefix. Many transactions share it.
type derivedCipher struct {
	id     uint32
	prefix [xaes.PrefixLen]byte
	aead   cipher.AEAD

	sealers atomic.Int64 // number of sealers created with this cipher
}

// ask calls fn, a method of the application's key source. It converts a panic or an error of fn to
// an error that matches ErrKey.
func ask(fn func() (encryption.Key, error)) (key encryption.Key, err error) {
	defer func() {
		if v := recover(); v != nil {
			key, err = encryption.Key{}, fmt.Errorf("%w: the key source panicked: %v", ErrKey, v)
		}
	}()
	if key, err = fn(); err != nil && !errors.Is(err, ErrKey) {
		err = fmt.Errorf("%w: %w", ErrKey, err)
	}
	return key, err
}

// cipher returns the cipher that decrypts a payload. head is the start of the encrypted payload,
// which holds the key ID and the nonce prefix.
func (k *Keyring) cipher(head []byte) (cipher.AEAD, error) {
	id, prefix := binary.BigEndian.Uint32(head), [xaes.PrefixLen]byte(head[keyIDLen:])
	if k != nil {
		if d := k.derived[prefix[0]%64].Load(); d != nil && d.id == id && d.prefix == prefix {
			return d.aead, nil
		}
	}
	key, err := k.Key(id)
	if err != nil {
		return nil, err
	}
	return k.derive(key, prefix).aead, nil
}

func (k *Keyring) derive(key encryption.Key, prefix [xaes.PrefixLen]byte) *derivedCipher {
	d := &derivedCipher{id: key.ID(), prefix: prefix, aead: xaes.Of(key).Cipher(prefix)}
	k.derived[prefix[0]%64].Store(d)
	return d
}

var errTag = errors.New("authentication failed: the encrypted data was modified, or was copied from a different stored value")

// open decrypts a payload in place, so the result aliases sealed. After an error the contents of
// sealed are unusable.
func (k *Keyring) open(h *Header, sealed []byte, bound ...[]byte) ([]byte, error) {
	if len(sealed) < SealedLen {
		return nil, fmt.Errorf("encrypted payload of %d bytes is too short", len(sealed))
	}
	aead, err := k.cipher(sealed)
	if err != nil {
		return nil, err
	}
	nonce, text := sealed[keyIDLen+xaes.PrefixLen:sealedHeadLen], sealed[sealedHeadLen:]
	payload, err := aead.Open(text[:0], nonce, text, appendBound(make([]byte, 0, 128), h, bound))
	if err != nil {
		return nil, errTag
	}
	return payload, nil
}

// appendBound appends the additional authenticated data for a payload: the header's type, codec,
// kind, machine, seq, schema and raw length, followed by bound. Because of this data, a value
// cannot be decrypted after it has been moved to a different bbolt key.
func appendBound(dst []byte, h *Header, bound [][]byte) []byte {
	b := append(dst, byte(h.Type), byte(h.Codec))
	b = binary.BigEndian.AppendUint32(b, h.Kind)
	b = binary.BigEndian.AppendUint64(b, h.Number)
	b = binary.BigEndian.AppendUint64(b, h.Seq)
	b = binary.BigEndian.AppendUint64(b, h.Schema)
	b = binary.BigEndian.AppendUint32(b, h.Raw)
	for _, more := range bound {
		b = append(b, more...)
	}
	return b
}
