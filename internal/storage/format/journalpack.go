package format

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/golang/snappy"
)

// A compressed or encrypted journal group starts with one of these bytes instead of stepShape.
// packedShape is followed by the compressed group, as one snappy block. sealedShape is followed by
// the encrypted group, in the layout of an encrypted payload. The group may have been compressed
// before it was encrypted.
const (
	packedShape = 2
	sealedShape = 4
)

// PackGroup compresses a group and appends it to dst.
func PackGroup(dst, group []byte) []byte {
	dst = slices.Grow(append(dst, packedShape), snappy.MaxEncodedLen(len(group)))
	at := len(dst)
	return dst[:at+len(snappy.Encode(dst[at:cap(dst)], group))]
}

// AppendGroup appends an encrypted journal group to dst. It calls fill to append the plain or
// compressed group, and encrypts those bytes in place. If s is nil, the group is left unencrypted.
func (s *Sealer) AppendGroup(dst []byte, fill func(dst []byte) []byte) []byte {
	if s == nil {
		return fill(dst)
	}
	return s.seal(append(dst, sealedShape), &Header{Type: typeGroup}, fill)
}

// UnpackGroup decrypts and decompresses a journal group, which reverses [Sealer.AppendGroup] and
// [PackGroup]. A group that is neither encrypted nor compressed is returned unchanged.
func (k *Keyring) UnpackGroup(b []byte, limit int64) ([]byte, error) {
	if len(b) == 0 || b[0] != sealedShape {
		return UnpackGroup(b, limit)
	}
	group, err := k.open(&Header{Type: typeGroup}, bytes.Clone(b[1:]))
	if err != nil {
		return nil, fmt.Errorf("decrypt journal group: %w", err)
	}
	return UnpackGroup(group, limit)
}

// UnpackGroup reverses [PackGroup]. It decompresses a group of at most limit bytes into newly
// allocated memory. If b is not compressed, it returns b.
func UnpackGroup(b []byte, limit int64) ([]byte, error) {
	if len(b) > 0 && b[0] == sealedShape {
		return nil, fmt.Errorf("%w: a journal entry is encrypted where a decrypted one was expected", ErrKey)
	}
	if len(b) == 0 || b[0] != packedShape {
		return b, nil
	}
	n, err := snappy.DecodedLen(b[1:])
	if err == nil && int64(n) > limit {
		err = fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLong, n, limit)
	}
	var group []byte
	if err == nil {
		group, _, err = Decode(nil, Snappy, b[1:], uint32(n))
	}
	if err != nil {
		return nil, fmt.Errorf("decompress journal group: %w", err)
	}
	return group, nil
}
