package bolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Note returns the value of a note, which is a small named value that belongs to no machine. It
// returns nil if the note is not set.
func (e *Engine) Note(ctx context.Context, name string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var value []byte
	err := e.view(func(tx *buckets.Tx) error {
		b := tx.Meta.Get(layout.NoteKey(name))
		if b == nil {
			return nil
		}
		payload, err := layout.ParseNote(tx.Keys, b, name)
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
	return e.storeNote(ctx, name, value, func(*buckets.Tx) error { return nil })
}

// SwapNote is a compare-and-swap. It sets the named note to value if the note's current value
// equals old, and reports whether it did so. Pass nil as old to require that the note is not set.
// SwapNote runs in its own transaction.
func (e *Engine) SwapNote(ctx context.Context, name string, old, value []byte) (bool, error) {
	errOther := errors.New("the note's current value is not the expected one")
	err := e.storeNote(ctx, name, value, func(tx *buckets.Tx) error {
		b := tx.Meta.Get(layout.NoteKey(name))
		if b == nil && old == nil { // The note is not set, as expected.
			return nil
		}
		if b == nil || old == nil {
			return errOther
		}
		have, err := layout.ParseNote(tx.Keys, b, name)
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
func (e *Engine) storeNote(ctx context.Context, name string, value []byte, allowed func(*buckets.Tx) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", engine.ErrNothingStored, err)
	}
	if len(name) > buckets.MaxKey || len(value) > layout.MaxStep {
		return fmt.Errorf("%w: %w: a note of %d bytes with a name of %d bytes exceeds the size limits, which are %d bytes for a note and %d for its name", engine.ErrNothingStored, engine.ErrTooLarge, len(value), len(name), layout.MaxStep, buckets.MaxKey)
	}
	return exclusively(e, func() error {
		var stored []byte
		err := e.update(func(tx *buckets.Tx) error {
			if err := allowed(tx); err != nil {
				return err
			}
			if value == nil {
				return tx.Meta.Remove(layout.NoteKey(name))
			}
			err := layout.PutNote(tx, name, value)
			stored = bytes.Clone(tx.Meta.Get(layout.NoteKey(name)))
			return err
		})
		if err == nil {
			e.changes.Note(e.counters.Pos, name, stored)
		}
		return err
	})
}

// noteNames returns the sorted names of all notes except the engine's own.
func noteNames(ctx context.Context, e *Engine) (names []string, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	err = e.view(func(tx *buckets.Tx) error {
		names = nil
		cur := tx.Meta.Cursor()
		for k, _ := cur.Seek([]byte(buckets.NotePrefix)); bytes.HasPrefix(k, []byte(buckets.NotePrefix)); k, _ = cur.Next() {
			if name := string(k[len(buckets.NotePrefix):]); name != record.NoteIDs && name != layout.CleanupNote {
				names = append(names, name)
			}
		}
		return nil
	})
	return names, err
}
