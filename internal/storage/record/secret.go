package record

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// A machine that can be erased has its own secret, which encrypts its events, snapshots and head
// with AES-256-GCM. An encrypted value starts like a value in a newer format, so a release that
// does not support secrets rejects it as too new:
//
//	event     uvarint 1<<16, secret's ID 8, nonce 12, encrypted event
//	snapshot  shape 3, flags, secret's ID 8, nonce 12, encrypted snapshot, crc 4
//	head      shape 3, status, version, phase, secret's ID 8, nonce 12, encrypted head, crc 4
//
// The machine's key, the type of the value and, for an event, its seq are authenticated as
// additional data.

const (
	encryptedEvent = 1 << 16 // a bit in the envelope's field set
	encryptedShape = 3       // the shape of an encrypted snapshot or head
)

// SealedForm is the first byte of a value that is stored in an archive or a mirror and encrypted
// with a database-wide key; see package internal/remote/sealing. An unsealed snapshot never starts with
// this byte, because no version of the snapshot encoding has this number.
const SealedForm = 4

// Sealed reports whether b starts with SealedForm.
func Sealed(b []byte) bool { return len(b) > 0 && b[0] == SealedForm }

// ErrOtherSecret means that a value was encrypted with a different secret: one that the machine had
// before it was recreated.
var ErrOtherSecret = errors.New("encrypted with a different key")

// Secret is the key that encrypts the events, snapshots and head of one erasable machine.
type Secret struct {
	id   SecretID
	aead cipher.AEAD
}

// SecretID identifies a secret. Its first four bytes are a tag that identifies the database that
// created the secret. The IDs that the first release created have no tag, and are entirely random.
type SecretID [secretIDLen]byte

// Tag returns the first four bytes of id, which identify the database that created the secret.
func (id SecretID) Tag() [4]byte { return [4]byte(id[:]) }

// NewSecret returns a new random secret, encoded for ParseSecret. tag identifies the database, and
// becomes the start of the secret's ID.
func NewSecret(tag [4]byte) []byte {
	b := make([]byte, 1+secretIDLen+secretKeyLen)
	rand.Read(b)
	b[0] = 1 // the shape
	copy(b[1:], tag[:])
	return b
}

// ID returns the secret's ID.
func (s *Secret) ID() SecretID { return s.id }

// SecretOfEvent returns the ID of the secret that an event is encrypted with. ok is false if the
// event is not encrypted.
func SecretOfEvent(b []byte) (id SecretID, ok bool) {
	_, n := binary.Uvarint(b)
	if !EncryptedEvent(b) || len(b) < n+secretIDLen {
		return id, false
	}
	return SecretID(b[n:]), true
}

// SecretOfSnapshot is like SecretOfEvent, but for a snapshot.
func SecretOfSnapshot(b []byte) (id SecretID, ok bool) {
	if !Encrypted(b) || len(b) < 2+secretIDLen {
		return id, false
	}
	return SecretID(b[2:]), true
}

// SecretOfHead is like SecretOfEvent, but for a head.
func SecretOfHead(b []byte) (id SecretID, ok bool) {
	if !Encrypted(b) || len(b) < 2 {
		return id, false
	}
	r := wire.Reader{B: b[2:]}
	r.Uvarint()
	r.Bytes()
	if len(r.B) < secretIDLen {
		return id, false
	}
	return SecretID(r.B), true
}

// ParseSecret decodes a secret that NewSecret returned.
func ParseSecret(b []byte) (*Secret, error) {
	if len(b) != 1+secretIDLen+secretKeyLen || b[0] != 1 {
		return nil, fmt.Errorf("unrecognized key format (%d bytes)", len(b))
	}
	block, err := aes.NewCipher(b[1+secretIDLen:])
	if err != nil {
		return nil, err
	}
	s := &Secret{id: SecretID(b[1:])}
	s.aead, err = cipher.NewGCM(block)
	return s, err
}

// SealEvent encrypts b, the encoded event with the given seq; owner is the machine's key.
func (s *Secret) SealEvent(owner string, seq uint64, b []byte) []byte {
	dst := binary.AppendUvarint(make([]byte, 0, len(b)+3+secretIDLen+nonceLen+16), encryptedEvent)
	return s.seal(dst, b, additional(owner, sortEvent, seq))
}

// OpenEvent decrypts an encrypted event.
func (s *Secret) OpenEvent(owner string, seq uint64, b []byte) ([]byte, error) {
	_, n := binary.Uvarint(b)
	return s.open(b[n:], additional(owner, sortEvent, seq))
}

// EncryptedEvent reports whether b is an encrypted event.
func EncryptedEvent(b []byte) bool {
	set, n := binary.Uvarint(b)
	return n > 0 && set == encryptedEvent
}

// SealSnapshot encrypts the encoded snapshot b; owner is the machine's key.
func (s *Secret) SealSnapshot(owner string, b []byte) []byte {
	dst := append(make([]byte, 0, len(b)+2+secretIDLen+nonceLen+16+4), encryptedShape, b[1]&snapshotPinned)
	return seal(s.seal(dst, b, additional(owner, sortSnapshot, 0)), 0, owner)
}

// OpenSnapshot decrypts an encrypted snapshot.
func (s *Secret) OpenSnapshot(owner string, b []byte) ([]byte, error) {
	body, err := unseal(b, owner)
	if err != nil || len(body) < 2 {
		return nil, errSeal
	}
	return s.open(body[2:], additional(owner, sortSnapshot, 0))
}

// Encrypted reports whether b is an encrypted snapshot or head.
func Encrypted(b []byte) bool { return len(b) > 0 && b[0] == encryptedShape }

// SealHead encrypts the encoded head b; owner is the machine's key. The deleted flag, the version
// and the phase stay in plaintext, because the engine counts machines by these fields.
func (s *Secret) SealHead(owner string, b []byte) []byte {
	r := wire.Reader{B: b[2:]}
	r.Uvarint()
	r.Bytes()
	readable := b[1 : len(b)-len(r.B)]
	dst := append(append(make([]byte, 0, len(b)+len(readable)+64), encryptedShape), readable...)
	return seal(s.seal(dst, b, additional(owner, sortHead, 0)), 0, owner)
}

// OpenHead decrypts an encrypted head.
func (s *Secret) OpenHead(owner string, b []byte) ([]byte, error) {
	body, err := unseal(b, owner)
	if err != nil || len(body) < 2 {
		return nil, errSeal
	}
	r := wire.Reader{B: body[2:]}
	r.Uvarint()
	r.Bytes()
	return s.open(r.B, additional(owner, sortHead, 0))
}

const (
	secretIDLen  = 8
	secretKeyLen = 32
	nonceLen     = 12
)

// The types of encrypted values. The type is part of the authenticated data.
const (
	sortEvent    = 'e'
	sortSnapshot = 's'
	sortHead     = 'h'
)

// additional returns the additional authenticated data for a value: its type, its machine and, for
// an event, its seq, which the event itself does not contain.
func additional(owner string, sort byte, seq uint64) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{sort}, seq), owner...)
}

// seal appends the secret's ID, a nonce and the ciphertext of b to dst.
func (s *Secret) seal(dst, b, additional []byte) []byte {
	dst = append(dst, s.id[:]...)
	from := len(dst)
	dst = append(dst, make([]byte, nonceLen)...)
	rand.Read(dst[from:])
	return s.aead.Seal(dst, dst[from:from+nonceLen], b, additional)
}

func (s *Secret) open(b, additional []byte) ([]byte, error) {
	if len(b) < secretIDLen+nonceLen {
		return nil, errors.New("an encrypted value is truncated")
	}
	if SecretID(b) != s.id {
		return nil, ErrOtherSecret
	}
	b = b[secretIDLen:]
	return s.aead.Open(nil, b[:nonceLen], b[nonceLen:], additional)
}
