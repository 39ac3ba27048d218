// Package edit sets values in an encoded state, by paths such as Players[1].Score.
//
// It splices the new value into the encoding, and lets the application's types judge the result by
// decoding it and encoding it again. So paths use the stored names, which the commands print.
package edit

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// An Assignment gives a path a value.
type Assignment struct {
	Path  string
	Value []byte // encoded; nil removes a map entry, or the last element of a list
	Seen  []byte // if set, the Change.Seen of a preview, since which the value must not have changed
}

// A Change is the effect of an Assignment.
type Change struct {
	Path     string
	Old, New []byte // encoded; nil if absent
	Seen     []byte // a hash of Old, and of the identity of the objects that contain it
	Undo     Assignment
}

// ErrChanged means that a value does not match Assignment.Seen.
var ErrChanged = errors.New("it has changed since it was shown, or may now belong to another object")

// A Type describes the states of a kind.
type Type struct {
	// Graph means that states are documents of package keep, with object IDs and references.
	Graph bool
	// Normalize decodes a state into the application's type, and encodes it again.
	Normalize func([]byte) ([]byte, error)
}

// Apply makes the assignments in order, and returns the new state. Unless force is set, it rejects
// what the types allow but is probably a slip: a new key or element, a value of another type, and
// the loss of an object that may have a connection.
func (t Type) Apply(state []byte, list []Assignment, force bool) ([]byte, []Change, error) {
	state, err := t.Normalize(state) // The type may have gained fields.
	if err != nil {
		return nil, nil, err
	}
	changes := make([]Change, len(list))
	for i, a := range list {
		e := editor{Type: t, doc: document{state, t.Graph}, force: force, Change: Change{Path: a.Path}}
		if state, err = e.assign(a); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", a.Path, err)
		}
		changes[i] = e.Change
	}
	return state, changes, nil
}

// Checksum returns a short hash of game, of the values in state that list would replace, and of the
// identity of the objects that contain them.
func (t Type) Checksum(game string, state []byte, list []Assignment) (string, error) {
	state, err := t.Normalize(state)
	if err != nil {
		return "", err
	}
	doc, sum := document{state, t.Graph}, sha256.New()
	codec.SumDocument(sum, game)
	for _, a := range list {
		steps, _, err := parse(a.Path)
		if err != nil {
			return "", err
		}
		var seen []byte // An earlier assignment may have to create the container first.
		if p, err := doc.find(steps, isContent(decode(a.Value))); err == nil {
			seen = doc.seen(p)
		}
		codec.SumDocument(sum, seen)
	}
	return fmt.Sprintf("%.6x", sum.Sum(nil)), nil
}

// seen returns the Change.Seen of the value at p.
func (d document) seen(p place) []byte {
	sum, v := sha256.New(), d.value(p)
	codec.SumDocument(sum, []any{fmt.Sprint(p.owners), v == nil, decode(v)})
	return sum.Sum(nil)
}

// An editor makes one assignment.
type editor struct {
	Type
	Change
	doc   document
	force bool
	steps []step
	enter bool // see document.find
	place place
}

func (e *editor) assign(a Assignment) (state []byte, err error) {
	var value any
	if a.Value != nil {
		if value, err = codec.Document(a.Value); err != nil {
			return nil, err
		}
	}
	if e.steps, _, err = parse(a.Path); err != nil {
		return nil, err
	}
	e.enter = isContent(value)
	if e.place, err = e.doc.find(e.steps, e.enter); err != nil {
		return nil, err
	}
	e.Old = e.doc.value(e.place)
	if e.Seen = e.doc.seen(e.place); a.Seen != nil && !bytes.Equal(a.Seen, e.Seen) {
		return nil, ErrChanged
	}
	if e.Old == nil {
		if err := e.checkNew(a.Value); err != nil {
			return nil, err
		}
	}
	old := decode(e.Old)
	if b, ok := old.([]byte); ok && !IsText(b) && a.Value != nil && codec.ClassOf(a.Value[0]) == codec.String {
		return nil, errors.New(`it is stored as bytes: write the value as {"$bytes": "<base64>"}, or as a list of numbers`)
	}
	var first error
	for _, v := range readings(a.Value, old) {
		if state, e.New, err = e.try(v); err == nil {
			err = e.check(v, state)
		}
		if err == nil {
			err = e.checkOthers(document{state, e.Graph})
		}
		if err == nil {
			e.Undo = e.undo(document{state, e.Graph})
			return state, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}

// try returns the state with the value v, and what has become of v in it.
func (e *editor) try(v []byte) (state, stored []byte, err error) {
	if state, err = e.doc.with(e.place, v); err != nil {
		return nil, nil, err
	}
	if err = codec.Scan(state, codec.Limits{}); err == nil {
		state, err = e.Normalize(state)
	}
	if err != nil {
		if old, given := decode(e.Old), decode(v); isWrongType(old, given) {
			return nil, nil, fmt.Errorf("it is %s, and cannot be set to %s", typeName(old), typeName(given))
		}
		return nil, nil, fmt.Errorf("the value does not fit the game's types: %w", err)
	}
	after := document{state, e.Graph}
	if p, err := after.find(e.steps, e.enter); err == nil { // Otherwise its container is now omitted too.
		stored = after.value(p)
	}
	return state, stored, nil
}

// undo returns the assignment that restores the old value in the state after.
func (e *editor) undo(after document) Assignment {
	for n := 1; n < len(e.steps); n++ {
		if p, err := after.find(e.steps[:n], false); err == nil && decode(after.value(p)) == nil {
			// The container is now empty, and is stored as null or not at all.
			p, _ = e.doc.find(e.steps[:n], false)
			return Assignment{Path: e.steps[n].from, Value: e.doc.value(p)}
		}
	}
	path, last := e.Path, e.steps[len(e.steps)-1]
	hasStringKey := e.place.entry < e.place.start && e.doc.class(e.place.entry) == codec.String
	if _, err := strconv.ParseInt(last.name, 10, 64); err == nil && hasStringKey {
		// In an empty map, only the quotes would tell this key from an integer.
		if path = fmt.Sprintf("[%q]", last.name); len(e.steps) > 1 {
			path = last.from + path
		}
	}
	return Assignment{Path: path, Value: e.Old}
}

// checkOthers returns an error if the assignment has changed a value next to the named one, as a
// type that decodes itself may do.
func (e *editor) checkOthers(after document) error {
	p, err := after.find(e.steps, e.enter)
	if err != nil {
		return nil // Its container is now omitted.
	}
	others := map[string][]byte{}
	for name, c := range after.children(p.parent) {
		others[name] = after.value(c)
	}
	for name, c := range e.doc.children(e.place.parent) {
		was, now := e.doc.value(c), others[name]
		if c.start == e.place.start || bytes.Equal(was, now) || reflect.DeepEqual(decode(was), decode(now)) {
			continue
		}
		// The encoding of a shared object depends on what refers to it.
		class := e.doc.class(c.start)
		if e.Graph && (strings.HasPrefix(name, "$") || now != nil && (class == codec.Map || class == codec.Array || codec.ClassOf(now[0]) == codec.Map)) {
			continue
		}
		return fmt.Errorf("the game's type would also change %q: set that first, or set the entire value that contains both", name)
	}
	return nil
}

// checkNew returns an error unless v may be put in a place that has no value.
func (e *editor) checkNew(v []byte) error {
	missing := e.doc.missing(e.place.parent, e.steps[len(e.steps)-1])
	_, stored, err := e.try([]byte{codec.Nil})
	omitted := err == nil && stored == nil // a field with the option omitempty
	if err != nil && v != nil {            // A type that decodes itself may reject nil.
		_, _, err = e.try(v)
	}
	switch {
	case err != nil || v == nil:
		return missing
	case !omitted && !e.force:
		return fmt.Errorf("%w; pass -force to add it", missing)
	}
	return nil
}

// check returns an error if storing v has had an effect that was probably not intended.
func (e *editor) check(v, state []byte) error {
	old, given, stored := decode(e.Old), decode(v), decode(e.New)
	switch {
	case v == nil && e.New != nil:
		return errors.New("it is part of the game's type and cannot be removed: give it a value")
	case given == nil && !isEmpty(stored):
		return fmt.Errorf("it is %s, and cannot be null", typeName(stored))
	case stored == nil && !isEmpty(given) && !reflect.ValueOf(given).IsZero():
		return errors.New("the game's type does not store it")
	case e.force:
		return nil
	case old != nil && stored != nil && typeName(old) != typeName(stored) && !(isTime(old) && isTime(stored)):
		return fmt.Errorf("it is %s, not %s; pass -force to change its type", typeName(old), typeName(stored))
	case !e.Graph || e.Old == nil:
		return nil
	}
	for id := range (document{b: e.Old}).objects(place{}, map[int64]place{}) {
		if id < minLastingID {
			continue
		}
		if _, kept := (document{b: state}).objects(place{}, map[int64]place{})[id]; !kept {
			return fmt.Errorf("the object with $id %d would be dropped, along with what is not stored, such as its connection: set its fields one by one, or pass -force", id)
		}
	}
	return nil
}
