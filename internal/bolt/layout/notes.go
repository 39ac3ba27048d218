package layout

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// PutNote stores a note. The payload has two parts: the big-endian CRC-32C of the name, and then
// the value.
func PutNote(tx *buckets.Tx, name string, value []byte) error {
	part := binary.BigEndian.AppendUint32(make([]byte, 0, 4), buckets.KeySum([]byte(name)))
	h := format.Header{Type: format.TypeNote, Raw: uint32(len(part) + len(value))}
	return tx.Meta.Put(NoteKey(name), tx.Cipher().AppendValue(nil, h, part, value))
}

// ParseNote decodes the note in b. The result may alias b.
func ParseNote(keys *format.Keyring, b []byte, name string) ([]byte, error) {
	h, payload, err := format.ParseSealed(b, MaxValue)
	if err == nil {
		payload, _, err = keys.Open(nil, &h, payload)
	}
	switch {
	case errors.Is(err, format.ErrNewer):
		return nil, fmt.Errorf("%w: note %q: %w", engine.ErrNewer, name, err)
	case err != nil:
		return nil, fmt.Errorf("%w: note %q: %w", engine.ErrCorrupt, name, err)
	case h.Type != format.TypeNote || len(payload) < 4:
		return nil, fmt.Errorf("%w: the value stored for note %q is not a valid note: it is a %s of %d bytes", engine.ErrCorrupt, name, h.Type, len(payload))
	case binary.BigEndian.Uint32(payload) != buckets.KeySum([]byte(name)):
		return nil, fmt.Errorf("%w: the value stored for note %q belongs to a note with another name", engine.ErrCorrupt, name)
	}
	return payload[4:], nil
}

// NoteKey returns the key of a note in bucket meta.
func NoteKey(name string) []byte { return []byte(buckets.NotePrefix + name) }
