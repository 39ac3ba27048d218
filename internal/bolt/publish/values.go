package publish

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// ValueChange is one change to a note or an era, in the form in which it is published.
type ValueChange struct {
	op, bucket byte // bucket is numbered as for the checksums
	key, value []byte
}

const (
	opClear  = iota // remove all notes, or all eras
	opPut           // put a value, as it is stored
	opRemove        // remove a value
)

func (v *ValueChange) append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, v.op, v.bucket), uint64(len(v.key)))
	b = binary.AppendUvarint(append(b, v.key...), uint64(len(v.value)))
	return append(b, v.value...)
}

// cutStoredValue reads the first value of b, and returns the rest.
func cutStoredValue(b []byte) (v ValueChange, rest []byte, err error) {
	if len(b) < 2 {
		return v, nil, errValues
	}
	v.op = b[0]
	v.bucket = b[1]
	b = b[2:]
	for _, part := range []*[]byte{&v.key, &v.value} {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			return v, nil, errValues
		}
		end := k + int(n)
		*part = b[k:end]
		b = b[end:]
	}
	return v, b, nil
}

var errValues = errors.New("the change's list of keys and values is truncated")

// ofOneFile reports whether key is that of the note which describes the pages of its own file.
func ofOneFile(key []byte) bool { return bytes.Equal(key, layout.NoteKey(layout.CleanupNote)) }

// NotesAndEras returns a change that replaces all notes and eras with those in tx. It returns nil if
// that change is too large to be published. It omits the indexes of idempotency keys, which grow
// with the logs, and which a copy builds again from those.
func NotesAndEras(tx *buckets.Tx) []byte {
	state := []byte{changeValues}
	for _, t := range []*buckets.Tree{&tx.Meta, &tx.History} {
		clearing := ValueChange{op: opClear, bucket: byte(t.Number)}
		state = clearing.append(state)
		cur := t.Cursor()
		for k, v := cur.First(); k != nil; k, v = cur.Next() {
			if keys := layout.NoteKey(record.NoteKeys); t.Number == buckets.MetaNumber && bytes.HasPrefix(k, keys) {
				if k, v = cur.Seek(append(keys, 0xff)); k == nil {
					break
				}
			}
			if t.Number == buckets.MetaNumber && !bytes.HasPrefix(k, []byte(buckets.NotePrefix)) || ofOneFile(k) {
				continue
			}
			v := v
			if id, ok := format.KeyID(v); ok && id == 0 && tx.Keys != nil { // from before the first key
				if encrypted, err := layout.Reencrypted(tx, v); err == nil {
					v = encrypted
				}
			}
			put := ValueChange{op: opPut, bucket: byte(t.Number), key: k, value: v}
			state = put.append(state)
		}
	}
	if len(state) > maxChange {
		return nil
	}
	return state
}

// ParseChange parses the bytes of a published change. They hold either the payload of a group, or
// changes to notes and eras.
func ParseChange(keys *format.Keyring, b []byte) (group []byte, values []ValueChange, err error) {
	if len(b) == 0 {
		return nil, nil, fmt.Errorf("%w: the change has no data because the engine could not encode it, so it cannot be applied to a copy", engine.ErrUnsupported)
	}
	switch rest := b[1:]; b[0] {
	case changeGroup:
		group, err = keys.UnpackGroup(rest, maxChange)
		return group, nil, err
	case changeValues:
		for len(rest) > 0 {
			var v ValueChange
			if v, rest, err = cutStoredValue(rest); err != nil {
				return nil, nil, err
			}
			values = append(values, v)
		}
		return nil, values, nil
	}
	return nil, nil, fmt.Errorf("%w: unknown change type %q", engine.ErrNewer, b[0])
}

// Apply performs the update that v describes, on a note or on the history bucket, in tx.
func (v *ValueChange) Apply(tx *buckets.Tx) error {
	var t *buckets.Tree
	var prefix []byte // of the keys that opClear removes
	concernsNotes := v.op == opClear || bytes.HasPrefix(v.key, []byte(buckets.NotePrefix))
	switch {
	case v.bucket == buckets.HistoryNumber:
		t = &tx.History
	case v.bucket == buckets.MetaNumber && concernsNotes:
		t = &tx.Meta
		prefix = []byte(buckets.NotePrefix)
	default:
		return fmt.Errorf("%w: cannot apply an unknown change to bucket %d, key %q", engine.ErrNewer, v.bucket, v.key)
	}
	if ofOneFile(v.key) { // Earlier releases publish it like any other note.
		return nil
	}
	switch v.op {
	case opPut:
		if id, _ := format.KeyID(v.value); id > 0 { // the copy's list of keys may not include this one
			value, err := layout.Reencrypted(tx, v.value)
			if err != nil {
				return err
			}
			return t.Put(v.key, value)
		}
		return t.Put(v.key, v.value)
	case opRemove:
		return t.Remove(v.key)
	case opClear:
		var keys [][]byte
		cur := t.Cursor()
		for k, _ := cur.Seek(prefix); k != nil && bytes.HasPrefix(k, prefix); k, _ = cur.Next() {
			if !ofOneFile(k) {
				keys = append(keys, slices.Clone(k))
			}
		}
		for _, k := range keys {
			if err := t.Remove(k); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("%w: unknown change type %d", engine.ErrNewer, v.op)
}
