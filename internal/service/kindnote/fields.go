package kindnote

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Reads looks up the current name and Go type of an event that the given version of the kind has
// stored. An empty event name means the state. The type is nil if the stored value is not decoded
// directly into a Go type: either migrations transform it first, or the application cannot read it.
type Reads func(event string, version uint64) (string, reflect.Type)

// LostFields compares the kind's stored shapes with the application's current types. It returns the
// stored fields that these types would lose, except the removed fields that are listed in without,
// which holds Kind.Without.
func (n *Note) LostFields(reads Reads, without map[string]bool) (lost []LostField, err error) {
	seen := map[string]bool{}
	compared := map[string][][]codec.Change{} // by event, for each stored shape
	for i, s := range n.Shapes {
		for _, version := range s.Versions {
			event, t := reads(s.Event, version)
			if t == nil {
				continue
			}
			text := ShapeOf(t)
			changes, err := codec.CompareShapes(s.Text, text)
			if err != nil {
				return nil, fmt.Errorf("compare the stored and current types of %q: %w", fieldName(s.Event, ""), err)
			}
			compared[event] = append(compared[event], changes)
			for _, c := range changes {
				f := LostField{event: event, Change: c, older: n.shape(s.Event, text) >= 0 && n.shape(s.Event, text) < i}
				if c.What == codec.Added || (c.What == codec.Gone && without[f.String()]) || seen[f.String()] {
					continue
				}
				seen[f.String()] = true
				lost = append(lost, f)
			}
		}
	}
	for i := range lost {
		lost[i].findHeirs(compared[lost[i].event])
	}
	return lost, nil
}

// RenamedFields returns the fields of the application's types that a newer release has stored under
// another name, with the former name as an alias. The application would read them as zero.
func (n *Note) RenamedFields(reads Reads) (names []string) {
	for _, s := range n.Shapes {
		for _, version := range s.Versions {
			event, t := reads(s.Event, version)
			if t == nil {
				continue
			}
			down, _ := codec.CompareShapes(s.Text, ShapeOf(t)) // LostFields reports an error.
			up, _ := codec.CompareShapes(ShapeOf(t), s.Text)
			for _, c := range down {
				// The stored shape reads the field, and has a name that the type does not read.
				read := !slices.ContainsFunc(up, func(u codec.Change) bool { return u.Path == c.Path })
				unread := slices.ContainsFunc(down, func(d codec.Change) bool {
					return d.What == codec.Gone && !slices.ContainsFunc(up, func(u codec.Change) bool { return u.Path == d.Path })
				})
				if c.What == codec.Added && read && unread {
					names = insertSorted(names, fieldName(event, c.Path))
				}
			}
		}
	}
	return names
}

// LostField is a field that may occur in stored data, but that the application cannot load. Either
// its type no longer has the field, or the field's new type cannot hold the stored values.
type LostField struct {
	event string // the event's name in the application
	codec.Change
	older bool // a newer version of the application had the field

	// The fields that it may have been renamed to, if nothing is stored under their names yet, and
	// otherwise.
	newHeirs, storedHeirs []string
}

func (f *LostField) String() string { return fieldName(f.event, f.Path) }

// fieldName returns the name that Kind.Without and error messages use for a field of an event, or
// of the state if event is empty.
func fieldName(event, path string) string {
	if event == "" || path == "" {
		return event + path
	}
	return event + "." + path
}

// Problem describes what is wrong and how to fix it.
func (f *LostField) Problem() string {
	what := "the state"
	if f.event != "" {
		what = fmt.Sprintf("event %q", f.event)
	}
	at := f.Path
	if at == "" {
		at = "the value itself"
	}
	name, isType := codec.VariantOfPath(f.Path)
	switch {
	case f.What == codec.Gone && isType && !f.older:
		return fmt.Sprintf("%s: the database may hold values of type %q, %s; if they may be lost, list %q in Kind.Without", what, name, whyUnregistered(name), f)
	case f.What == codec.Retyped:
		return fmt.Sprintf("%s: %s is stored as %s, and %s cannot hold that: raise the major version and add a migration", what, at, f.From, f.To)
	case f.older:
		return fmt.Sprintf("%s: a newer release has stored the field %s (%s), which this one lacks: to roll back, %s", what, at, f.From, RollbackAdvice)
	}
	return fmt.Sprintf("%s: the database has the field %s (%s), but the application does not: %s; to discard its values, list %q in Kind.Without",
		what, at, f.From, f.howToKeep(), f)
}

// whyUnregistered returns the part of an error message that says why the type stored under name can
// no longer be loaded, and how to fix that.
func whyUnregistered(name string) string {
	t := codec.TypeOfName(name)
	if t == nil {
		return "which is not registered: call savepoint.RegisterType for it before Register"
	}
	if problems := codec.Problems(t); len(problems) > 0 {
		return fmt.Sprintf("and %v can no longer be stored (%s)", t, problems[0])
	}
	return fmt.Sprintf("and %v no longer implements the interface that held them: add the missing methods", t)
}

// Fields decides what happens when a kind loads a stored field that its Go types no longer have:
// whether the field may be dropped, or is an error.
type Fields struct {
	Without map[string]bool        // fields that may be lost, by fieldName
	Stored  []Shape                // shapes of the states and events in the file
	Old     bool                   // see Note.Old
	Accept  bool                   // data of a newer minor version may be read
	Lossy   bool                   // stored fields are being dropped because of an Acceptance or a Waiver
	Drop    func(path string) bool // for fields of the state; nil if none may be dropped
	Log     *slog.Logger

	Accepted   Acceptance // from the options and the environment
	Waiver     *Waiver    // nil unless the command rollback has run
	Lost       []string   // the stored fields that need an Acceptance
	LostPhases []string   // the phases that need one, by PhaseName

	LacksEvent bool // the kind lacks a stored event, so no Acceptance would let it start

	mu      sync.Mutex
	ignored []string // format 1 fields that were dropped
}

// Shapes returns the shapes in which the given version of the kind has stored an event. An empty
// event name means the state.
func (f *Fields) Shapes(event string, version uint64) (texts []string) {
	for _, s := range f.Stored {
		if s.Event == event && slices.Contains(s.Versions, version) {
			texts = append(texts, s.Text)
		}
	}
	return texts
}

// LastState returns the number of the latest shape in which a version has stored the state, or 0.
func (f *Fields) LastState(version uint64) uint32 {
	for i, s := range slices.Backward(f.Stored) {
		if s.Event == "" && slices.Contains(s.Versions, version) {
			return uint32(i + 1)
		}
	}
	return 0
}

// OtherState returns the shape of the state that has the given number, unless that is the number
// own or unknown.
func (f *Fields) OtherState(number, own uint32) *Shape {
	if number == own || number == 0 || int(number) > len(f.Stored) || f.Stored[number-1].Event != "" {
		return nil
	}
	return &f.Stored[number-1]
}

// Dropper returns the codec.Decoder.Drop function for an event, or for the state if event is empty.
// It returns nil if no field may be dropped.
func (f *Fields) Dropper(kind, event string) func(path string) bool {
	if len(f.Without) == 0 && !f.Old {
		return nil
	}
	return func(path string) bool {
		if codec.IsMessagePath(path) {
			return f.Without[path]
		}
		name := fieldName(event, path)
		return f.Without[name] || f.ignores(kind, name)
	}
}

// MayLose reports whether the field at path may be dropped from the output of migrations, when the
// application's type lacks that field. before is the migrations' input. A field may be dropped if
// Kind.Without lists it. If the kind dates from file format 1, a field may also be dropped if
// before already had it: such data can contain fields that no recorded shape has, and migrations
// pass them through unchanged.
func (f *Fields) MayLose(event, path string, before any) bool {
	if codec.IsMessagePath(path) {
		return f.Without[path]
	}
	return f.Without[fieldName(event, path)] || (f.Old && hasField(before, strings.Split(path, ".")))
}
