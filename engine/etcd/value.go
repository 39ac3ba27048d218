package etcd

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

// Every stored value consists of a body and a checksum. The checksum covers the body and the key,
// without the shard's name. So it also detects a value that is stored under the wrong key.

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("checksum mismatch")
	errForm     = errors.New("malformed value")
)

// seal returns the value to store under key: body followed by its checksum. It may overwrite the
// spare capacity of body.
func seal(key string, body []byte) string {
	return string(binary.BigEndian.AppendUint32(body, checksum(key, body)))
}

// unseal verifies a value's checksum and returns its body.
func unseal(key string, value []byte) ([]byte, error) {
	n := len(value) - 4
	if n < 0 || binary.BigEndian.Uint32(value[n:]) != checksum(key, value[:n]) {
		return nil, errChecksum
	}
	return value[:n:n], nil
}

func checksum(key string, body []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(key), castagnoli), castagnoli, body)
}

// fields decodes the fields of a body in sequence. After a read past the end or a malformed field,
// wrong is set and all further reads return zero.
type fields struct {
	rest  []byte
	wrong bool
}

func (f *fields) number() uint64 {
	n, size := binary.Uvarint(f.rest)
	if size <= 0 {
		f.rest, f.wrong = nil, true
		return 0
	}
	f.rest = f.rest[size:]
	return n
}

// bytes returns a length-prefixed field without copying it.
func (f *fields) bytes() []byte { return f.some(f.number()) }

func (f *fields) some(n uint64) []byte {
	if n > uint64(len(f.rest)) {
		f.rest, f.wrong = nil, true
		return nil
	}
	b := f.rest[:n:n]
	f.rest = f.rest[n:]
	return b
}

func (f *fields) more() bool { return len(f.rest) > 0 }

func (f *fields) err() error {
	if f.wrong {
		return errForm
	}
	return nil
}

func appendBytes[T string | []byte](b []byte, part T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(part))), part...)
}
