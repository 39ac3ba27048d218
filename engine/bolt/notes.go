package bolt

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Note returns the value of a note, which is a small named value that belongs to no machine. It
// returns nil if the note is not set.
func (e *Engine) Note(ctx context.Context, name string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var value []byte
	err := e.view(func(tx *txn) error {
		b := tx.meta.get(noteKey(name))
		if b == nil {
			return nil
		}
		payload, err := parseNote(tx, b, name)
		value = append([]byte{}, payload...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return value, nil
}

// SetNote durably stores a note in its own transaction. A nil value removes the note.
func (e *Engine) SetNote(ctx context.Context, name string, value []byte) error {
	return e.storeNote(ctx, name, value, func(*txn) error { return nil })
}

// SwapNote is a compare-and-swap. It sets the named note to value if the note's current value
// equals old, and reports whether it did so. Pass nil as old to require that the note is not set.
// SwapNote runs in its own transaction.
func (e *Engine) SwapNote(ctx context.Context, name string, old, value []byte) (bool, error) {
	errOther := errors.New("the note's current value is not the expected one")
	err := e.storeNote(ctx, name, value, func(tx *txn) error {
		b := tx.meta.get(noteKey(name))
		if b == nil && old == nil { // The note is not set, as expected.
			return nil
		}
		if b == nil || old == nil {
			return errOther
		}
		have, err := parseNote(tx, b, name)
		if err == nil && !bytes.Equal(have, old) {
			err = errOther
		}
		return err
	})
	if errors.Is(err, errOther) {
		return false, nil
	}
	return err == nil, err
}

// Notes returns the names of all notes.
func (e *Engine) Notes(ctx context.Context) ([]string, error) { return noteNames(ctx, e) }

// storeNote stores a note in its own transaction, unless allowed returns an error.
func (e *Engine) storeNote(ctx context.Context, name string, value []byte, allowed func(*txn) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	if len(name) > maxKey || len(value) > maxStep {
		return fmt.Errorf("%w: %w: a note of %d bytes with a name of %d bytes exceeds the size limits, which are %d bytes for a note and %d for its name", engine.ErrNothingStored, engine.ErrTooLarge, len(value), len(name), maxStep, maxKey)
	}
	return exclusively(e, func() error {
		var stored []byte
		err := e.update(func(tx *txn) error {
			if err := allowed(tx); err != nil {
				return err
			}
			if value == nil {
				return tx.meta.remove(noteKey(name))
			}
			err := putNote(tx, name, value)
			stored = bytes.Clone(tx.meta.get(noteKey(name)))
			return err
		})
		if err == nil {
			e.changes.note(e.counters.pos, name, stored)
		}
		return err
	})
}

// putNote stores a note. The payload has two parts: the big-endian CRC-32C of the name, and then
// the value.
func putNote(tx *txn, name string, value []byte) error {
	part := binary.BigEndian.AppendUint32(make([]byte, 0, 4), keySum([]byte(name)))
	h := format.Header{Type: format.TypeNote, Raw: uint32(len(part) + len(value))}
	return tx.meta.put(noteKey(name), tx.cipher().AppendValue(nil, h, part, value))
}

// parseNote decodes the note in b. The result may alias b.
func parseNote(tx *txn, b []byte, name string) ([]byte, error) {
	h, payload, err := format.ParseSealed(b, maxValue)
	if err == nil {
		payload, _, err = tx.keys.Open(nil, &h, payload)
	}
	switch {
	case errors.Is(err, format.ErrNewer):
		return nil, fmt.Errorf("%w: note %q: %w", engine.ErrNewer, name, err)
	case err != nil:
		return nil, fmt.Errorf("%w: note %q: %w", engine.ErrCorrupt, name, err)
	case h.Type != format.TypeNote || len(payload) < 4:
		return nil, fmt.Errorf("%w: the value stored for note %q is not a valid note: it is a %s of %d bytes", engine.ErrCorrupt, name, h.Type, len(payload))
	case binary.BigEndian.Uint32(payload) != keySum([]byte(name)):
		return nil, fmt.Errorf("%w: the value stored for note %q belongs to a note with another name", engine.ErrCorrupt, name)
	}
	return payload[4:], nil
}

// noteNames returns the sorted names of all notes except the engine's own.
func noteNames(ctx context.Context, e *Engine) (names []string, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	err = e.view(func(tx *txn) error {
		names = nil
		cur := tx.meta.cursor()
		for k, _ := cur.seek([]byte(metaNote)); bytes.HasPrefix(k, []byte(metaNote)); k, _ = cur.next() {
			if name := string(k[len(metaNote):]); name != noteIDs {
				names = append(names, name)
			}
		}
		return nil
	})
	return names, err
}

// noteKey returns the key of a note in bucket meta.
func noteKey(name string) []byte { return []byte(metaNote + name) }
