// Package sealing encrypts the data that a database stores in archives and mirrors, using the keys
// of the database file.
package sealing

import (
	"bytes"
	"compress/flate"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
)

// Keys encrypts and decrypts values that are stored outside the file. A sealed (encrypted) value
// has this layout, with sizes in bytes and big-endian numbers:
//
//	+--------+----------+----------+-------------------+--------+
//	| form 1 | key id 4 | nonce 24 | encrypted value   | tag 16 |
//	+--------+----------+----------+-------------------+--------+
//
// The form byte is always [record.SealedForm]. The authentication tag also covers the machine's key
// and whether the value is a snapshot or an archive segment. A nil *Keys encrypts nothing, and
// fails to open a sealed value with an error that matches encryption.ErrKey. Keys is safe for
// concurrent use.
type Keys struct {
	ring    *format.Keyring
	current atomic.Pointer[encryption.Key]
}

// The types of encrypted values. The type is part of the authenticated data.
const (
	typeSnapshot = 's'
	typeSegment  = 'a'
)

const headLen = 1 + 4 + xaes.NonceLen

// New returns the Keys for source, or nil if source is nil.
func New(source encryption.Keys) (*Keys, error) {
	if source == nil {
		return nil, nil
	}
	k := &Keys{ring: format.NewKeyring(source)}
	return k, k.Renew()
}

// Renew fetches the current key from the encryption.Keys that was passed to New, and encrypts with
// that key from now on.
func (k *Keys) Renew() error {
	if k == nil {
		return nil
	}
	key, err := k.ring.Current()
	if err == nil {
		k.ring.Use(key)
		k.current.Store(&key)
	}
	return err
}

// SealSnapshot encrypts a snapshot of a machine.
func (k *Keys) SealSnapshot(machine string, b []byte) []byte { return k.seal(typeSnapshot, machine, b) }

// OpenSnapshot reverses SealSnapshot. An unsealed snapshot is returned unchanged.
func (k *Keys) OpenSnapshot(machine string, b []byte) ([]byte, error) {
	return k.open(typeSnapshot, machine, b)
}

func (k *Keys) seal(valueType byte, machine string, b []byte) []byte {
	if k == nil {
		return b
	}
	key := *k.current.Load()
	out := make([]byte, headLen, headLen+len(b)+16)
	out[0] = record.SealedForm
	binary.BigEndian.PutUint32(out[1:], key.ID())
	nonce := out[5:headLen]
	rand.Read(nonce)
	return xaes.Of(key).Cipher([xaes.PrefixLen]byte(nonce)).Seal(out, nonce[xaes.PrefixLen:], b, additionalData(valueType, machine))
}

func (k *Keys) open(valueType byte, machine string, b []byte) ([]byte, error) {
	if !record.Sealed(b) {
		return b, nil
	}
	if len(b) < headLen {
		return nil, errors.New("an encrypted value is truncated")
	}
	var ring *format.Keyring
	if k != nil {
		ring = k.ring
	}
	key, err := ring.Key(binary.BigEndian.Uint32(b[1:]))
	if err != nil {
		return nil, err
	}
	nonce := b[5:headLen]
	text, err := xaes.Of(key).Cipher([xaes.PrefixLen]byte(nonce)).Open(nil, nonce[xaes.PrefixLen:], b[headLen:], additionalData(valueType, machine))
	if err != nil {
		return nil, fmt.Errorf("%v cannot decrypt the value: the value was modified, or encrypted with a different secret", key)
	}
	return text, nil
}

// KeyOf returns the key of a sealed snapshot, or of the Base of a sealed segment, if k has it.
func (k *Keys) KeyOf(b []byte) (encryption.Key, bool) {
	if k == nil || !record.Sealed(b) || len(b) < headLen {
		return encryption.Key{}, false
	}
	key, err := k.ring.Key(binary.BigEndian.Uint32(b[1:]))
	return key, err == nil
}

func additionalData(valueType byte, machine string) []byte {
	return append([]byte{valueType}, machine...)
}

// SealSegment returns a copy of s that has no Records, and whose Base holds both the base and the
// records, compressed and encrypted.
func (k *Keys) SealSegment(s *archive.Segment) *archive.Segment {
	if k == nil {
		return s
	}
	var packed bytes.Buffer
	z, _ := flate.NewWriter(&packed, flate.DefaultCompression) // the level is valid
	write := func(b []byte) { _, _ = z.Write(b) }              // writing to a buffer cannot fail
	write(appendBytes(nil, s.Base))
	var line []byte
	for i := range s.Records {
		r := &s.Records[i]
		line = binary.AppendUvarint(binary.AppendUvarint(line[:0], r.Seq), r.Pos)
		write(appendBytes(line, r.Bytes))
	}
	_ = z.Close()
	sealed := *s
	sealed.Base = k.seal(typeSegment, machineOf(s), packed.Bytes())
	sealed.Records = nil
	return &sealed
}

func machineOf(s *archive.Segment) string { return record.MachineKey(s.Kind, s.ID) }

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// OpenSegment reverses SealSegment, in place. An unsealed segment is left unchanged.
func (k *Keys) OpenSegment(s *archive.Segment) error {
	if !record.Sealed(s.Base) {
		return nil
	}
	packed, err := k.open(typeSegment, machineOf(s), s.Base)
	if err != nil {
		return err
	}
	rest, err := io.ReadAll(flate.NewReader(bytes.NewReader(packed)))
	if err != nil {
		return err
	}
	next := func() (v uint64) {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			err = errors.Join(err, io.ErrUnexpectedEOF)
			n = len(rest)
		}
		rest = rest[n:]
		return v
	}
	cut := func() (b []byte) {
		n := next()
		if n > uint64(len(rest)) {
			err = errors.Join(err, io.ErrUnexpectedEOF)
			n = uint64(len(rest))
		}
		b, rest = rest[:n:n], rest[n:]
		return b
	}
	base := cut()
	var records []archive.Record
	for len(rest) > 0 && err == nil {
		records = append(records, archive.Record{Seq: next(), Pos: next(), Bytes: cut()})
	}
	if err == nil {
		s.Base, s.Records = base, records
	}
	return err
}
