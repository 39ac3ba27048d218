package savepoint

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// fieldsOf returns the fields of a Kind except Name, Version, Events and Migrations. A function is
// represented by the address of its code.
func fieldsOf(v reflect.Value) map[string]any {
	fields := map[string]any{}
	for i := range v.NumField() {
		name, f := v.Type().Field(i).Name, v.Field(i)
		switch {
		case name == "Name" || name == "Version" || name == "Events" || name == "Migrations":
		case f.Kind() == reflect.Func:
			fields[name] = f.Pointer()
		default:
			fields[name] = f.Interface()
		}
	}
	return fields
}

var nameRule = fmt.Sprintf("use 1 to %d bytes of UTF-8 without control characters", maxID)

// validate reports problems with the kind. It does not check events or migrations.
func (k *kind) validate(problem func(string, ...any)) {
	if err := checkName(k.name); err != nil {
		problem("kind name %q: %v: %s", k.name, err, nameRule)
	}
	for _, name := range k.former {
		if err := checkName(name); err != nil {
			problem("FormerNames: %q: %v: %s", name, err, nameRule)
		}
	}
	if err := k.strategy.validate(); err != nil {
		problem("%v", err)
	}
	if !k.phases && len(k.final) > 0 {
		problem("Final lists phases, but the kind has no Phase function: set Kind.Phase, or remove Final")
	}
	if err := k.onConflict.validate(k.merge != nil); err != nil {
		problem("%v", err)
	}
	if k.revisions > HashedRevisions {
		problem("unknown revision naming %d: set Kind.Revisions to one of the RevisionNaming constants", uint8(k.revisions))
	}
}

// examineTypes returns one line for each reason why the state or the events cannot be stored. If
// there is none, it sets the kind's settler.
func (k *kind) examineTypes() []string {
	var found []codec.Problem
	examine := func(in string, t reflect.Type) {
		for _, p := range codec.Examine(t) {
			p.In = in
			found = append(found, p)
		}
	}
	examine("state", k.state)
	for _, name := range slices.Sorted(maps.Keys(k.types)) {
		t := k.types[name].typ
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		examine(fmt.Sprintf("event %q:", name), t)
	}
	if len(found) == 0 {
		k.settler = codec.SettlerOf(k.state)
	}
	return codec.Describe(found)
}

// ignoredCheck detects an event that has a Check method but is not a Checker of the state, so that
// its rules would never run. It returns a description of the problem, or "" if the event is a
// Checker or has no Check.
func ignoredCheck(event, state reflect.Type) string {
	want := fmt.Sprintf("declare func (%s) Check(%s, %s) error, or rename the method if it does not check the rules",
		event, reflect.PointerTo(state), metaType)
	m, ok := event.MethodByName("Check")
	if !ok && event.Kind() != reflect.Pointer {
		m, ok = reflect.PointerTo(event).MethodByName("Check")
	}
	if !ok {
		elem := event
		if event.Kind() == reflect.Pointer {
			elem = event.Elem()
		}
		if in := hiddenCheck(elem); in != "" {
			return fmt.Sprintf("the Check of its embedded %s would never be called, because another Check at the same depth hides it: %s", in, want)
		}
		return ""
	}
	args := slices.Collect(m.Type.Ins())
	found := reflect.FuncOf(args[1:], slices.Collect(m.Type.Outs()), m.Type.IsVariadic())
	if args[0] == event && found == reflect.FuncOf([]reflect.Type{reflect.PointerTo(state), metaType}, []reflect.Type{errorType}, false) {
		return ""
	}
	return fmt.Sprintf("its func (%s) Check%s would never be called: %s", args[0], strings.TrimPrefix(found.String(), "func"), want)
}

var (
	metaType  = reflect.TypeFor[Meta]()
	errorType = reflect.TypeFor[error]()
)

// hiddenCheck returns the path of an embedded field whose type has a Check method, or "" if there
// is none.
func hiddenCheck(event reflect.Type) string {
	if event.Kind() != reflect.Struct { // Embedded pointers are rejected, so the recursion ends.
		return ""
	}
	for f := range event.Fields() {
		if !f.Anonymous {
			continue
		}
		if _, ok := reflect.PointerTo(f.Type).MethodByName("Check"); ok {
			return f.Name
		}
		if in := hiddenCheck(f.Type); in != "" {
			return f.Name + "." + in
		}
	}
	return ""
}

// flat reports whether a value of type t shares no memory with its copies and is unchanged by
// encoding and decoding.
func flat(t reflect.Type) bool {
	if codec.AdapterOf(t) != nil {
		return false
	}
	switch t.Kind() {
	case reflect.Bool, reflect.String, reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Float32, reflect.Float64:
		return t.PkgPath() == "" || t.NumMethod() == 0 && reflect.PointerTo(t).NumMethod() == 0
	case reflect.Struct:
		if customCoding(t) {
			return false
		}
		for i := range t.NumField() {
			f := t.Field(i)
			if !f.IsExported() || f.Anonymous || f.Tag.Get("msgpack") != "" || !flat(f.Type) {
				return false
			}
		}
		return true
	}
	return false
}

// customCoding reports whether t has methods that encode or decode it. The arguments of
// MethodByName must be constants. With a variable name, the linker could not tell which methods are
// used, and would keep every exported method in the program.
func customCoding(t reflect.Type) bool {
	p, found := reflect.PointerTo(t), func(_ reflect.Method, ok bool) bool { return ok }
	return found(p.MethodByName("MarshalMsg")) || found(p.MethodByName("UnmarshalMsg")) ||
		found(p.MethodByName("EncodeMsgpack")) || found(p.MethodByName("DecodeMsgpack")) ||
		found(p.MethodByName("MarshalMsgpack")) || found(p.MethodByName("UnmarshalMsgpack")) ||
		found(p.MethodByName("MarshalBinary")) || found(p.MethodByName("UnmarshalBinary")) ||
		found(p.MethodByName("MarshalText")) || found(p.MethodByName("UnmarshalText"))
}
