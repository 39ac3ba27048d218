// Package edit sets values in an encoded state, by paths such as Players[1].Score.
//
// It splices the new value into the encoding, and lets the application's types judge the result by
// decoding it and encoding it again. So paths use the stored names, which the commands print.
package edit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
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

	UndoForce bool // Undo is rejected without force
	Duration  bool // Old and New are the nanoseconds of a time.Duration
}

// ErrChanged means that a value does not match Assignment.Seen.
var ErrChanged = errors.New("it has changed since it was shown, or may now belong to another object")

// A Type describes the states of a kind.
type Type struct {
	// Graph means that states are documents of package keep, with object IDs and references.
	Graph bool
	// Normalize decodes a state into the application's type, and encodes it again.
	Normalize func([]byte) ([]byte, error)
	// Go is the application's type, which tells durations from other integers. It may be nil.
	Go reflect.Type
	// Canceled returns an error once the work is no longer wanted. It may be nil.
	Canceled func() error
}

func (t Type) canceled() error {
	if t.Canceled == nil {
		return nil
	}
	return t.Canceled()
}

// normalized returns the document of a state as the application's type encodes it.
func (t Type) normalized(state []byte) (document, error) {
	err := t.canceled()
	if err == nil {
		state, err = t.Normalize(state)
	}
	return newDocument(state, t.Graph, t.Go), err
}

// A misfit is an error of the application's type.
type misfit struct{ error }

// spliced returns doc with the splices, as the application's type encodes it.
func (t Type) spliced(doc document, splices ...splice) (document, error) {
	state, err := doc.with(splices...)
	if err != nil {
		return doc, err
	}
	if err = codec.Scan(state, codec.Limits{}); err == nil {
		doc, err = t.normalized(state)
	}
	if err != nil {
		return doc, misfit{err}
	}
	return doc, nil
}

// Apply makes the assignments in order, and returns the new state. Unless force is set, it rejects
// what the types allow but is probably a slip: a new key or element, a value of another type, and
// the loss of an object that may have a connection.
func (t Type) Apply(state []byte, list []Assignment, force bool) ([]byte, []Change, error) {
	doc, err := t.normalized(state) // The type may have gained fields.
	if err != nil {
		return nil, nil, err
	}
	all := make([]*editor, len(list))
	for i, a := range list {
		all[i] = &editor{Type: t, Change: Change{Path: doc.ownPath(a.Path)}, force: force, value: a.Value}
		if err := all[i].parse(); err != nil {
			return nil, nil, all[i].errorOf(err)
		}
	}
	var changes []Change
	for len(changes) < len(all) {
		done := len(changes)
		batch, err := nextBatch(doc, all[done:])
		if err != nil {
			return nil, nil, all[done].errorOf(err)
		}
		for i, e := range batch {
			want := list[done+i].Seen
			e.Seen = doc.seen(e.place)
			if want != nil && !bytes.Equal(want, e.Seen) {
				return nil, nil, e.errorOf(ErrChanged)
			}
		}
		doc, err = t.assignBatch(doc, batch)
		if err = cmp.Or(t.canceled(), err); err != nil {
			return nil, nil, err
		}
		for _, e := range batch {
			changes = append(changes, e.Change)
		}
		clear(batch) // Each editor refers to a version of the state.
	}
	return doc.b, changes, nil
}

// ownPath returns path without the empty key under which the inspector shows a state that has no
// named fields.
func (d document) ownPath(path string) string {
	if !strings.HasPrefix(path, `[""][`) {
		return path
	}
	if _, named := decode(d.b).(map[string]any); named {
		return path
	}
	return strings.TrimPrefix(path, `[""]`)
}

// Checksum returns a short hash of game, of the values in state that list would replace, and of the
// identity of the objects that contain them.
func (t Type) Checksum(game string, state []byte, list []Assignment) (string, error) {
	doc, err := t.normalized(state)
	if err != nil {
		return "", err
	}
	parts := []any{game}
	for _, a := range list {
		steps, _, err := fieldpath.CutAssignment(a.Path)
		if err = cmp.Or(t.canceled(), err); err != nil {
			return "", err
		}
		var seen []byte // An earlier assignment may have to create the container first.
		if p, err := doc.find(steps, isContent(decode(a.Value))); err == nil {
			seen = doc.seen(p)
		}
		parts = append(parts, seen)
	}
	return fmt.Sprintf("%.6x", codec.SumDocuments(parts...)), nil
}

// seen returns the Change.Seen of the value at p.
func (d document) seen(p place) []byte {
	v := d.value(p)
	sum := codec.SumDocuments([]any{fmt.Sprint(p.owners), v == nil, decode(v)})
	return sum[:]
}

// An editor makes one assignment.
type editor struct {
	Type
	Change
	force bool
	value []byte // see Assignment
	given any    // the document of value
	steps fieldpath.Path
	enter bool // see document.find

	// These are set by locate.
	doc      document
	place    place
	visited  []place  // of each step, and then place
	readings [][]byte // the stored forms that value may stand for, the likeliest first
}

// errorOf adds the path to an error, which may be nil.
func (e *editor) errorOf(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", e.Path, err)
}

func (e *editor) parse() (err error) {
	if e.value != nil {
		if e.given, err = codec.Document(e.value); err != nil {
			return err
		}
	}
	e.enter = isContent(e.given)
	e.steps, _, err = fieldpath.CutAssignment(e.Path)
	return err
}

// locate finds the place of the assignment in doc, and works out what the value means there.
func (e *editor) locate(doc document) (err error) {
	if err := e.canceled(); err != nil {
		return err
	}
	e.doc, e.visited = doc, nil
	if e.place, err = doc.follow(e.steps, e.enter, func(p place) { e.visited = append(e.visited, p) }); err != nil {
		return err
	}
	e.visited, e.Old = append(e.visited, e.place), bytes.Clone(doc.value(e.place))
	old, v := decode(e.Old), e.value
	switch e.Duration = e.isDuration(); {
	case e.Duration:
		v, err = e.duration()
	case e.Graph && e.isTime():
		v, err = e.zoned()
	case !e.force:
		err = e.checkUnits(e.steps, v, e.place.typ)
	}
	if b, ok := old.([]byte); ok && !IsText(b) && v != nil && codec.ClassOf(v[0]) == codec.String {
		return errors.New(`it is stored as bytes: write the value as {"$bytes": "<base64>"}, or as a list of numbers`)
	}
	e.readings = readings(v, old)
	switch {
	case e.place.is(reflect.Float32):
		preferForm(e.readings, []byte{float32Code, 0, 0, 0, 0})
	case e.place.is(reflect.Float64):
		preferForm(e.readings, codec.AppendFloat(nil, 0))
	case e.place.typ == timeType:
		preferForm(e.readings, codec.AppendTime(nil, time.Time{}))
	case !e.force || (e.place.typ != nil && !e.place.is(reflect.Interface)): // The type stays the same.
		preferForm(e.readings, e.Old)
	}
	return err
}

// assign makes the assignment by itself, and returns the new state.
func (e *editor) assign() (after document, err error) {
	if e.Old == nil {
		if err := e.checkNew(); err != nil {
			return after, err
		}
	}
	var first error
	for _, v := range e.readings {
		if after, e.New, err = e.try(v); err == nil {
			err = e.check(v, after)
		}
		if err == nil {
			err = e.checkOthers(after, map[int]bool{e.place.start: e.Old != nil})
		}
		if err == nil {
			e.setUndo(after)
			return after, nil
		}
		first = cmp.Or(first, err)
	}
	return after, first
}

// try returns the state with the value v, and what has become of v in it.
func (e *editor) try(v []byte) (after document, stored []byte, err error) {
	after, err = e.spliced(e.doc, splice{e.place, v})
	if cause, ok := err.(misfit); ok {
		if old := decode(e.Old); isWrongType(old, e.given) {
			return after, nil, fmt.Errorf("it is %s, and cannot be set to %s%s", e.typeName(old), typeName(e.given), e.rightForm())
		}
		return after, nil, fmt.Errorf("the value does not fit the game's types: %w%s", cause.error, e.rightForm())
	}
	if err != nil {
		return after, nil, err
	}
	return after, e.storedIn(after), nil
}

// storedIn returns a copy of the value at the path in a later state, or nil if it is absent.
func (e *editor) storedIn(after document) []byte {
	p, err := after.find(e.steps, e.enter)
	if err != nil { // Its container is now omitted too.
		return nil
	}
	return bytes.Clone(after.value(p))
}

// typeName names the type of a value at the place.
func (e *editor) typeName(v any) string {
	if e.isTime() {
		return "a time"
	}
	return typeName(v)
}

// rightForm returns the end of an error that shows how the value has to be written, or "".
func (e *editor) rightForm() string {
	old := decode(e.Old)
	if e.isTime() || (isTime(old) && e.place.is(reflect.Interface)) {
		return "; write a time as 2030-01-05T18:00:00Z, or with its offset, as 2030-01-05T18:00:00+01:00"
	}
	b, isBytes := old.([]byte)
	if _, isString := old.(string); isString || e.place.is(reflect.String) || (isBytes && len(b) > 0 && IsText(b)) {
		switch e.given.(type) {
		case bool, int64, uint64, float64:
			return fmt.Sprintf(`; write text in double quotes, and protect them from the shell, as in '%s="%v"'`, e.Path, e.given)
		}
	}
	return ""
}

// emptied returns the number of steps to the first container that has become empty, and is now
// stored as null or not at all. It returns 0 if there is none.
func (e *editor) emptied(after document) (steps int) {
	n := 0
	_, _ = after.follow(e.steps[:len(e.steps)-1], false, func(p place) { // The path ends at such a container.
		n++
		if steps == 0 && (p.start == p.end || after.b[p.start] == codec.Nil) {
			steps = n
		}
	})
	return steps
}

// setUndo sets the assignment that restores the old value in the state after.
func (e *editor) setUndo(after document) {
	if n := e.emptied(after); n > 0 {
		e.Undo = Assignment{Path: e.steps[:n].String(), Value: bytes.Clone(e.doc.value(e.visited[n-1]))}
		e.UndoForce = e.checkUnits(nil, e.Undo.Value, e.visited[n-1].typ) != nil
		return
	}
	path := slices.Clone(e.steps)
	last := &path[len(path)-1]
	hasStringKey := e.place.entry < e.place.start && e.doc.class(e.place.entry) == codec.String
	if _, err := strconv.ParseInt(last.Name, 10, 64); err == nil && hasStringKey {
		last.Quoted = true // In an empty map, only the quotes would tell this key from an integer.
	}
	e.Undo, e.UndoForce = Assignment{Path: path.String(), Value: e.Old}, e.checkUnits(nil, e.Old, e.place.typ) != nil
	switch old := decode(e.Old).(type) {
	case int64:
		if e.Duration && lacksUnit(old) {
			e.Undo.Value = codec.AppendString(nil, fmt.Sprint(old, "ns"))
		}
	case string:
		t, zone, named := cutZone(old)
		e.UndoForce = named && checkZone(t, zone, "") != nil
	}
}

// checkOthers returns an error if the assignment has changed a value next to the named one, as a
// type that decodes itself may do. assigned holds the offsets of the values that are meant to change.
func (e *editor) checkOthers(after document, assigned map[int]bool) error {
	p, err := after.find(e.steps, e.enter)
	if err != nil {
		return nil // Its container is now omitted.
	}
	others := after.container(p.parent).byName
	for name, c := range e.doc.children(e.place.parent) {
		was, now := e.doc.value(c), after.value(others[name])
		if assigned[c.start] || bytes.Equal(was, now) || reflect.DeepEqual(decode(was), decode(now)) {
			continue
		}
		// The encoding of a shared object depends on what refers to it.
		class := e.doc.class(c.start)
		if e.Graph && (strings.HasPrefix(name, "$") || (now != nil && (class == codec.Map || class == codec.Array || codec.ClassOf(now[0]) == codec.Map))) {
			continue
		}
		return fmt.Errorf("the game's type would also change %q: set that first, or set the entire value that contains both", name)
	}
	return nil
}

// checkNew returns an error unless the value may be put in a place that has none.
func (e *editor) checkNew() error {
	v := e.readings[0]
	missing := e.doc.missing(e.place.parent, e.steps)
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
func (e *editor) check(v []byte, after document) error {
	old := decode(e.Old)
	given := decode(v)
	stored := decode(e.New)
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
		return fmt.Errorf("it is %s, not %s; pass -force to change its type%s", typeName(old), typeName(stored), e.rightForm())
	case !e.Graph || e.Old == nil:
		return nil
	}
	for id := range newDocument(e.Old, true, nil).objects() {
		if id < minLastingID {
			continue
		}
		if _, kept := after.objects()[id]; !kept {
			return fmt.Errorf("the object with $id %d would be dropped, along with what is not stored, such as its connection: set its fields one by one, or pass -force", id)
		}
	}
	return nil
}
