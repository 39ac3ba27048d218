package format

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// Values that later releases may extend end with a list of extension fields: a uvarint count, then
// for each field a uvarint number, a uvarint length and the bytes. The empty list is a single byte.

// AppendNoFields appends an empty list of extension fields.
func AppendNoFields(dst []byte) []byte { return append(dst, 0) }

// AppendField appends a list of extension fields that contains a single field, with the given
// number and the contents b.
func AppendField(dst []byte, number uint64, b []byte) []byte {
	return AppendFields(dst, Numbered{number, b})
}

// A Numbered is an extension field.
type Numbered struct {
	Number uint64
	Bytes  []byte
}

// AppendFields appends a list of extension fields.
func AppendFields(dst []byte, fields ...Numbered) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(fields)))
	for _, f := range fields {
		dst = appendBytes(binary.AppendUvarint(dst, f.Number), f.Bytes)
	}
	return dst
}

// SkipFields validates b, the list of extension fields at the end of a value, for a reader that
// understands none of the fields. b may be empty, as in format 1 files. A field with an odd number
// is optional, and is skipped. A field with an even number must not be ignored, so it causes an
// error that matches ErrNewer.
func SkipFields(b []byte) error {
	_, err := Field(b)
	return err
}

// Field is like SkipFields, for a reader that understands the fields with the given positive
// numbers. A value contains at most one of those fields. Field returns the contents of that field,
// or nil if none is present.
func Field(b []byte, numbers ...uint64) ([]byte, error) {
	if len(b) == 0 {
		return nil, nil
	}
	r := wire.Reader{B: b}
	var found []byte
	err := r.Fields(func(have uint64, b []byte) bool {
		if have > 0 && slices.Contains(numbers, have) {
			found = b
			return true
		}
		return false
	})
	if err != nil {
		return nil, err
	}
	if r.Bad || len(r.B) > 0 {
		return nil, fmt.Errorf("the list of fields at the end of the value (%d bytes) is truncated or has trailing bytes", len(b))
	}
	return found, nil
}
