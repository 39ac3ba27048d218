// Package notes reads and writes notes: the few named values that a database stores in addition to
// its machines.
//
// The package that owns a note declares it once, with its type and with what happens if it is
// corrupt:
//
//	var visits = notes.Declare[[]visit](notes.Spec{Name: "visits", What: "the list of visits", IfCorrupt: notes.Ignore})
//
// The table of notes in docs/internals/FORMAT.md lists every note with that policy, which a test compares
// with the declarations. A note's name and encoding are part of the file format.
package notes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
)

// A Spec describes a note.
type Spec struct {
	// Name is the stored name. If it ends in a slash, it is the prefix of a family of notes; see
	// [Note.Of].
	Name      string
	What      string // names the note in messages, as in "the list of outages"
	Encoding  Encoding
	IfCorrupt Policy
	Effect    string // for Warn and Discard: what follows from the loss, and what to do

	// Removed lists the fields that a stored Msgpack note may have although its type lacks them.
	// Reading skips them. Any other unknown field makes the note corrupt.
	Removed []string
}

// An Encoding converts a note's value to bytes. An empty slice is stored by removing the note,
// except with Raw.
type Encoding uint8

// The encodings. The value of a Raw note is the stored []byte, which is nil only if the note is
// missing.
const (
	Msgpack Encoding = iota
	JSON
	Raw
)

// A Policy says what a read does if the note fails the engine's checksum, or cannot be decoded.
type Policy string

const (
	// Fail returns an error. It is for a note without which the database might lose or expose
	// data.
	Fail Policy = "fail"
	// Ignore treats the note as missing. It is for a note whose loss endangers no data.
	Ignore Policy = "ignore"
	// Warn is like Ignore, but logs a warning. The next write replaces the note.
	Warn Policy = "warn"
	// Discard is like Ignore, but logs an error and removes the note, so that it is logged once.
	// It is for a note that is read often and rarely written.
	Discard Policy = "discard"
)

// A Note is a stored value of type T. A missing note reads as the zero value.
type Note[T any] struct {
	spec Spec
	name string
}

var declared = map[string]Spec{}

// Declare declares a note. It must be called only to initialize a package-level variable.
func Declare[T any](s Spec) Note[T] {
	if _, taken := declared[s.Name]; taken {
		panic("note " + s.Name + " is declared twice")
	}
	declared[s.Name] = s
	return Note[T]{s, s.Name}
}

// Declared returns the notes of the packages in this program, sorted by name.
func Declared() []Spec {
	return slices.SortedFunc(maps.Values(declared), func(a, b Spec) int { return strings.Compare(a.Name, b.Name) })
}

// Of returns one note of a family, such as that of a kind.
func (n Note[T]) Of(member string) Note[T] { return Note[T]{n.spec, n.name + member} }

// Read returns the note's value.
func (n Note[T]) Read(ctx context.Context, s Store) (T, error) {
	value, _, _, err := n.read(ctx, s)
	return value, err
}

// Lookup is like Read, but also reports whether the note exists. A corrupt note exists, unless its
// policy has removed it.
func (n Note[T]) Lookup(ctx context.Context, s Store) (value T, exists bool, err error) {
	value, stored, corrupt, err := n.read(ctx, s)
	return value, stored != nil || corrupt, err
}

// read also returns the stored bytes, or reports that the policy has left a corrupt note in place.
func (n Note[T]) read(ctx context.Context, s Store) (value T, stored []byte, corrupt bool, err error) {
	stored, err = s.Engine.Note(ctx, n.name)
	if err == nil && stored != nil {
		err = n.decode(stored, &value)
	}
	var zero T
	switch {
	case err == nil:
		return value, stored, false, nil
	case !IsCorrupt(err) || n.spec.IfCorrupt == Fail:
		return zero, nil, false, err
	case n.spec.IfCorrupt == Discard:
		s.Log.Error("discarding corrupt metadata", "note", n.name, "content", n.spec.What, "effect", n.spec.Effect, "error", err)
		return zero, nil, false, s.Engine.SetNote(ctx, n.name, nil)
	case n.spec.IfCorrupt == Warn:
		s.Log.Warn("metadata cannot be read", "note", n.name, "content", n.spec.What, "effect", n.spec.Effect, "error", err)
	}
	return zero, nil, true, nil
}

// Write replaces the note's value.
func (n Note[T]) Write(ctx context.Context, s Store, value T) error {
	b, err := n.encode(&value)
	if err != nil {
		return err
	}
	return s.Engine.SetNote(ctx, n.name, b)
}

// Update calls change with the note's value, and stores the result if it differs. If another
// goroutine or process has changed the note in between, it starts again. An error from change is
// returned, and nothing is stored.
func (n Note[T]) Update(ctx context.Context, s Store, change func(*T) error) error {
	for {
		value, stored, corrupt, err := n.read(ctx, s)
		if err != nil {
			return err
		}
		before, err := n.encode(&value) // An earlier release may have encoded it differently.
		if err != nil {
			return err
		}
		if err := change(&value); err != nil {
			return err
		}
		after, err := n.encode(&value)
		if err != nil || bytes.Equal(before, after) {
			return err
		}
		if corrupt { // The engine may be unable to read the old value for a comparison.
			return s.Engine.SetNote(ctx, n.name, after)
		}
		if swapped, err := s.Engine.SwapNote(ctx, n.name, stored, after); swapped || err != nil {
			return err
		}
	}
}

// Swap stores value if the note's encoding is that of old, and reports whether it did. It is for
// Raw notes, such as leases, whose protocol cannot be expressed with Update.
func (n Note[T]) Swap(ctx context.Context, s Store, old, value T) (bool, error) {
	before, err := n.encode(&old)
	if err != nil {
		return false, err
	}
	after, err := n.encode(&value)
	if err != nil {
		return false, err
	}
	return s.Engine.SwapNote(ctx, n.name, before, after)
}

func (n Note[T]) encode(value *T) ([]byte, error) {
	switch v := reflect.ValueOf(value).Elem(); {
	case n.spec.Encoding == Raw:
		return slices.Clone(v.Bytes()), nil
	case v.Kind() == reflect.Slice && v.Len() == 0:
		return nil, nil
	case n.spec.Encoding == JSON:
		return json.Marshal(value)
	}
	return codec.Marshal(value)
}

func (n Note[T]) decode(stored []byte, value *T) (err error) {
	switch n.spec.Encoding {
	case JSON:
		err = json.Unmarshal(stored, value)
	case Raw:
		*any(value).(*[]byte) = slices.Clone(stored)
	default:
		d := codec.Decoder{Drop: func(field string) bool { return slices.Contains(n.spec.Removed, field) }}
		err = d.Unmarshal(stored, value)
	}
	if err != nil {
		return fmt.Errorf("%w: cannot decode %s: %w", engine.ErrCorrupt, n.spec.What, err)
	}
	return nil
}

// IsCorrupt reports whether a read has failed because the note is corrupt.
func IsCorrupt(err error) bool {
	return errors.Is(err, engine.ErrCorrupt) || errors.Is(err, engine.ErrDamaged)
}
