// Package kindnote keeps what a database knows of a kind: its number, its versions, and each shape in which it may have states and events.
//
//  1. A shape keeps its number for ever.
//  2. If [Note.LostFields] finds nothing, the program's types read all stored values, and lose only the fields that it has listed.
//  3. A changed note is stored before the first write that needs it: see [Pending].
package kindnote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/record"
)

// Note is what the file knows of a kind.
type Note struct {
	Number  uint32
	Version uint64            // the highest version that was registered
	State   string            // in format 1 the shape of the state under that version
	Events  map[string]string // each event that was ever registered; in format 1 with its shape
	Last    map[string]uint64 // the last version that each event was registered with
	Shapes  []Shape           // in the order of their numbers, which start with 1

	// StoredAs is set in the note of a kind that was renamed, and nothing else is: the name that
	// its machines are stored under, and the note that belongs to them.
	StoredAs string `msgpack:",omitempty"`

	// Old says that the kind was in a file of format 1, which did not keep all shapes: its
	// records may have fields that none of Shapes has.
	Old bool

	encoded []byte // as it was read; nil if there is none
}

// Shape is a shape in which the file may have states of a kind, or events of one type.
type Shape struct {
	Event    string   // the event's name; empty: the state
	Text     string   // see codec.Shape
	Versions []uint64 // of the kind

	// Schema is the codec.Schema of a state. Renaming a protobuf field changes the digests of states
	// but not Text, and digests are compared only if they have the same shape number.
	Schema string `msgpack:",omitempty"`
}

// Read returns the note of a kind, and whether there is one.
func Read(ctx context.Context, eng engine.Engine, kind string) (n Note, there bool, err error) {
	b, err := eng.Note(ctx, Name(kind))
	if err == nil && b != nil {
		err = decodeNote(b, &n)
	}
	n.encoded = b
	if n.Events == nil {
		n.Events = map[string]string{}
	}
	n.fillLast()
	n.fillShapes()
	return n, b != nil, err
}

// Name returns the engine's name for the note of a kind.
func Name(kind string) string { return record.NoteKind + kind }

// decodeNote decodes the note of a kind. A field that it does not know is from a newer library.
func decodeNote(b []byte, n *Note) error {
	err := codec.Unmarshal(b, n)
	if err == nil {
		return nil
	}
	why := engine.ErrCorrupt
	if _, ok := errors.AsType[*codec.ShapeError](err); ok {
		why = engine.ErrNewer
	}
	return fmt.Errorf("%w: the note of the kind: %w", why, err)
}

// fillLast fills in Last where an older library did not write it: an event was
// registered as long as the kind was.
func (n *Note) fillLast() {
	if n.Last == nil {
		n.Last = map[string]uint64{}
	}
	for name := range n.Events {
		if n.Last[name] == 0 {
			n.Last[name] = n.Version
		}
	}
}

// fillShapes makes the shapes of a note from format 1, which had only the last ones.
func (n *Note) fillShapes() {
	if len(n.Shapes) > 0 || n.Number == 0 {
		return
	}
	n.Old = true
	add := func(event, text string, version uint64) {
		if text != "" { // it is forgotten where the machines went back to an older version
			n.addShape(event, strings.TrimLeft(text, "*"), "", version)
		}
	}
	add("", n.State, n.Version)
	for _, event := range slices.Sorted(maps.Keys(n.Events)) {
		add(event, n.Events[event], n.Last[event])
		n.Events[event] = ""
	}
	n.State = ""
}

// Add notes a version of the kind with its types. It returns the number of the state's shape, and whether the note has changed.
func (n *Note) Add(version uint64, state reflect.Type, events map[string]reflect.Type) (shape uint32, changed bool) {
	shape, changed = n.addShape("", ShapeOf(state), codec.Schema(state), version)
	if n.Version < version { // it is higher where this program goes back
		n.Version, changed = version, true
	}
	for _, name := range slices.Sorted(maps.Keys(events)) {
		_, added := n.addShape(name, ShapeOf(events[name]), "", version)
		changed = changed || added || n.Last[name] != version
		n.Events[name], n.Last[name] = "", version
	}
	return shape, changed
}

// AddGraph records the shape of the games of a kind of package keep, and reports whether it is new
// in that version.
func (n *Note) AddGraph(text string, version uint64) bool {
	_, changed := n.addShape(record.GraphShape, text, "", version)
	return changed
}

// addShape returns the number of a shape, and whether the note has changed because the
// file did not have the shape in this version.
func (n *Note) addShape(event, text, schema string, version uint64) (number uint32, changed bool) {
	i := slices.IndexFunc(n.Shapes, func(s Shape) bool { return s.Event == event && s.Text == text && s.Schema == schema })
	if i < 0 {
		i = len(n.Shapes)
		n.Shapes = append(n.Shapes, Shape{Event: event, Text: text, Schema: schema})
	}
	s := &n.Shapes[i]
	if changed = !slices.Contains(s.Versions, version); changed {
		s.Versions = append(s.Versions, version)
	}
	return uint32(i) + 1, changed
}

// shape returns the index of a shape, -1 if the file does not have it.
func (n *Note) shape(event, text string) int {
	return slices.IndexFunc(n.Shapes, func(s Shape) bool { return s.Event == event && s.Text == text })
}

// ShapeOf returns the shape of a type as notes have it. A state or an event is stored
// without its pointer.
func ShapeOf(t reflect.Type) string {
	for t.Kind() == reflect.Pointer && t.Name() == "" {
		t = t.Elem()
	}
	return codec.Shape(t)
}
