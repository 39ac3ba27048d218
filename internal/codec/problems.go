package codec

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// A Problem is a part of a type that Unmarshal would not restore from what Marshal wrote.
type Problem struct {
	In    string // the caller's name for the examined type, such as `state`; may be empty
	Place string // the path of the field, with details in parentheses: `Game.Done (chan int)`
	cause
}

// Problems returns Describe(Examine(t)).
func Problems(t reflect.Type) []string { return Describe(Examine(t)) }

// Describe returns one line for each cause among the problems: the places, what is wrong with
// them, and how to fix it.
func Describe(problems []Problem) (lines []string) {
	for i, first := range problems {
		if slices.ContainsFunc(problems[:i], func(p Problem) bool { return p.cause == first.cause }) {
			continue
		}
		var places []string
		in := ""
		for _, p := range problems[i:] {
			switch {
			case p.cause != first.cause:
			case p.In != in:
				in, places = p.In, append(places, p.In+" "+p.Place)
			default:
				places = append(places, p.Place)
			}
		}
		lines = append(lines, fmt.Sprintf("%s: %s; %s", strings.Join(places, ", "), first.what, first.fix))
	}
	return lines
}

// Examine returns the problems of type t, and of the registered types that its interfaces with
// methods can hold. It examines types only, not what an any holds at run time.
//
// Types that encode and decode themselves are trusted, with one exception: an encoding method must
// not write more than one msgpack value. Examine tests this by encoding the type's zero value.
func Examine(t reflect.Type) []Problem { return examine(t, true) }

// examine implements Examine. root means that t is the type of a state or event, not of a value
// inside one. Only such a type is encoded with its MarshalMsg method.
func examine(t reflect.Type, root bool) []Problem {
	if t == nil {
		return nil
	}
	base := t
	for base.Kind() == reflect.Pointer && base.Name() == "" {
		base = base.Elem()
	}
	name := base.Name()
	if name == "" {
		name = "(value)"
	}
	c := checker{seen: map[reflect.Type]bool{}}
	if root && !isAdapted(base) {
		c.enter(base, name)
		ptr := reflect.PointerTo(base)
		switch m, u := ptr.Implements(msgMarshalerType), ptr.Implements(msgUnmarshalerType); {
		case m && u:
			c.inherited(base, name, "MarshalMsg", msgMarshalerType)
			return c.list
		case m:
			c.reportEdit(name, "has MarshalMsg but no UnmarshalMsg", halfEncoded)
		case u:
			c.reportEdit(name, "has UnmarshalMsg but no MarshalMsg", halfEncoded)
		}
	}
	c.check(t, name)
	return c.list
}

// knownProblems caches the results of problemsInAny. They also depend on the registered types, so
// each entry records the typeTable for which it is valid.
var knownProblems sync.Map // reflect.Type -> *examined

type examined struct {
	table *typeTable
	lines []string
}

// problemsInAny returns the problems of the type of a value in an interface.
func problemsInAny(t reflect.Type) []string {
	table := registry.Load()
	if known, ok := knownProblems.Load(t); ok && known.(*examined).table == table {
		return known.(*examined).lines
	}
	_, registered := NameOfType(t)
	lines := Describe(examine(t, !registered))
	knownProblems.Store(t, &examined{table, lines})
	return lines
}

// A checker collects the problems of a type.
type checker struct {
	list []Problem
	seen map[reflect.Type]bool // structs, interfaces and named containers: each is examined once

	// foreign is the path of the field at which the walk entered a type from another module, or
	// empty while the walk is in the program's own types. The user cannot change the declarations
	// below that field.
	foreign string
}

func place(path string, detail any) string {
	if detail == nil {
		return path
	}
	return fmt.Sprintf("%s (%v)", path, detail)
}

// report adds a problem. detail may be nil.
func (c *checker) report(path string, detail any, why cause) {
	if p := (Problem{Place: place(path, detail), cause: why}); !slices.Contains(c.list, p) {
		c.list = append(c.list, p)
	}
}

// reportEdit is like report, for a problem whose fix is to edit the declaration of the current
// type. If that type belongs to another module, reportEdit reports foreignType instead, at the
// field where the program uses the type.
func (c *checker) reportEdit(path string, detail any, why cause) {
	if c.foreign != "" {
		path = c.foreign
		detail = nil
		why = foreignType
	}
	c.report(path, detail, why)
}

// enter updates c.foreign as the walk enters the type t at path, according to whether the
// application can edit the declaration of t.
func (c *checker) enter(t reflect.Type, path string) {
	if t.Kind() == reflect.Pointer && t.Name() == "" {
		t = t.Elem()
	}
	switch {
	case t.PkgPath() == "":
	case t.Kind() == reflect.Chan || t.Kind() == reflect.Func || t.Kind() == reflect.UnsafePointer:
		// The fix edits the field, so it does not matter which module declares the field's type.
	case !isForeign(t.PkgPath()):
		c.foreign = ""
	case c.foreign == "":
		c.foreign = place(path, t)
	}
}

var methodNames = [...]struct{ encode, decode string }{
	byCodec:   {"EncodeMsgpack", "DecodeMsgpack"},
	byMsgpack: {"MarshalMsgpack", "UnmarshalMsgpack"},
	byBinary:  {"MarshalBinary", "UnmarshalBinary"},
	byText:    {"MarshalText", "UnmarshalText"},
}

func (c *checker) check(t reflect.Type, path string) {
	if t == timeType || c.seen[t] || AdapterOf(t) != nil {
		return
	}
	if t.Kind() == reflect.Interface {
		c.iface(t, path)
		return
	}
	defer func(outer string) { c.foreign = outer }(c.foreign)
	c.enter(t, path)
	if c.methods(t, path) {
		c.seen[t] = true
		return
	}
	switch t.Kind() {
	case reflect.Chan, reflect.Func:
		c.reportEdit(path, t, channelOrFunc)
	case reflect.Complex64, reflect.Complex128:
		c.reportEdit(path, t, complexNumber)
	case reflect.UnsafePointer, reflect.Uintptr:
		c.reportEdit(path, t, memoryAddress)
	case reflect.Pointer:
		c.seen[t] = t.Name() != ""
		if t.Elem().Kind() == reflect.Pointer {
			c.reportEdit(path, t, pointerToPointer)
			return
		}
		c.check(t.Elem(), path)
	case reflect.Slice, reflect.Array:
		c.seen[t] = t.Name() != ""
		if t.Elem().Kind() != reflect.Uint8 {
			c.check(t.Elem(), path+"[]")
		}
	case reflect.Map:
		c.seen[t] = t.Name() != ""
		c.key(t.Key(), path)
		c.check(t.Elem(), path+"[]")
	case reflect.Struct:
		c.fields(t, path)
	}
}

// methods checks the encoding methods of t, and reports whether it has any.
func (c *checker) methods(t reflect.Type, path string) bool {
	enc, _ := encodedBy(t)
	switch dec := decodedBy(t); {
	case enc == byShape && dec == byShape:
		return false
	case dec == byShape:
		c.reportEdit(path, fmt.Sprintf("has %s but no %s", methodNames[enc].encode, methodNames[enc].decode), halfEncoded)
	case enc == byShape:
		c.reportEdit(path, fmt.Sprintf("has %s but no %s", methodNames[dec].decode, methodNames[dec].encode), halfEncoded)
	case enc != dec:
		first := methodNames[min(enc, dec)]
		c.reportEdit(path, fmt.Sprintf("has %s and %s, but needs both %s and %s", methodNames[enc].encode, methodNames[dec].decode, first.encode, first.decode), halfEncoded)
	default:
		c.inherited(t, path, methodNames[enc].encode, encodings[enc].encode)
		c.try(t, path, enc)
	}
	return true
}

func (c *checker) iface(t reflect.Type, path string) {
	if isAny(t) {
		return
	}
	variants := variantsOf(t)
	if len(variants) == 0 {
		if why, ok := knownCause(t); ok {
			c.reportEdit(path, t, why)
		} else {
			c.report(path, t, noVariants)
		}
		return
	}
	c.seen[t] = true
	for _, v := range variants {
		c.check(v.typ, path+"."+variantPath(v.name))
	}
}

func (c *checker) fields(t reflect.Type, path string) {
	l := layoutOf(t, []string{"msgpack"})
	if len(l.dropped)+len(l.hollow) > 0 && c.known(t, path) {
		return
	}
	c.seen[t] = true
	if len(l.fields) == 0 && len(l.dropped) > 0 && t.ConvertibleTo(timeType) {
		c.reportEdit(path, t, renamedTime)
		return
	}
	for _, h := range l.hollow {
		c.inField(t, path, h.path, func(at string, _ reflect.Type) { c.check(h.typ, at) })
	}
	for _, p := range l.dropped {
		c.inField(t, path, p, func(at string, typ reflect.Type) {
			if why, ok := knownCause(typ); ok && why != protobufMessage && why != errorValue {
				c.reportEdit(at, typ, why)
			} else {
				c.reportEdit(at, nil, unexportedField)
			}
		})
	}
	for _, p := range slices.Concat(l.selfish, l.pointers) {
		c.inField(t, path, p, func(at string, typ reflect.Type) {
			// A lock, for example, has been reported above with better advice.
			if !slices.ContainsFunc(c.list, func(p Problem) bool {
				return p.Place == place(at, typ.Elem()) && p.cause != protobufMessage
			}) {
				c.reportEdit(at, nil, embeddedPointer)
			}
		})
	}
	for _, p := range l.crash {
		c.inField(t, path, p, func(at string, _ reflect.Type) { c.reportEdit(at, nil, badEmbedding) })
	}
	for _, x := range l.clashes {
		c.reportEdit(path+"."+x.second, fmt.Sprintf("stored as %q, like %s.%s", x.name, path, x.first), sameStoredName)
	}
	for _, f := range l.fields {
		c.inField(t, path, f.path, func(at string, _ reflect.Type) {
			if f.tag.has("intern") {
				c.reportEdit(at, nil, internOption)
			}
			if f.tag.has("omitempty") && isAny(f.typ) {
				c.reportEdit(at, nil, omittedAny)
			}
			c.check(f.typ, at)
		})
	}
}

// known adds a problem for t, a struct with unexported fields, if knownCause has specific advice
// for it. It reports whether it added one.
func (c *checker) known(t reflect.Type, path string) bool {
	why, ok := knownCause(t)
	switch {
	case !ok:
		return false
	case why == protobufMessage || c.foreign == place(path, t): // The fix does not edit t.
		c.report(path, t, why)
	default:
		c.reportEdit(path, t, why)
	}
	return true
}

// inField calls visit with the path and type of a field of struct t. A field of an embedded struct
// is named with the embedded struct's name, as in `Base.ID`.
func (c *checker) inField(t reflect.Type, path, field string, visit func(path string, t reflect.Type)) {
	defer func(outer string) { c.foreign = outer }(c.foreign)
	names := strings.Split(field, ".")
	for i, name := range names {
		f, _ := t.FieldByName(name)
		t, path = f.Type, path+"."+name
		if i == len(names)-1 {
			break
		}
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		c.enter(t, path)
		if len(layoutOf(t, []string{"msgpack"}).dropped) > 0 && c.known(t, path) {
			return
		}
	}
	visit(path, t)
}

// key checks the key type of the map at path.
func (c *checker) key(t reflect.Type, path string) {
	if isPlainKey(t) {
		return
	}
	k := keyPlanOf(t)
	if k == nil {
		c.reportEdit(path, "key "+t.String(), badKey)
		return
	}
	c.keyMethods(k, path+"[key]")
}

// keyMethods checks the parts of a key that encode themselves.
func (c *checker) keyMethods(k *keyPlan, path string) {
	defer func(outer string) { c.foreign = outer }(c.foreign)
	c.enter(k.typ, path)
	switch k.form {
	case keyMarshaled:
		c.inherited(k.typ, path, "MarshalText", encodings[byText].encode)
	case keyBinary:
		c.inherited(k.typ, path, "MarshalBinary", encodings[byBinary].encode)
	case keyArray:
		c.keyMethods(k.elem, path+"[]")
	}
	for _, f := range k.fields {
		c.keyMethods(f.plan, path+"."+f.name)
	}
}

// inherited adds a problem if the struct t gets its encoding method from an embedded field and has
// other fields too. The promoted method would write only the embedded field.
func (c *checker) inherited(t reflect.Type, path, name string, iface reflect.Type) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t.NumField() < 2 {
		return
	}
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.Anonymous {
			continue
		}
		if f.Type.Implements(iface) || reflect.PointerTo(f.Type).Implements(iface) {
			if !ownMethod(t, name) {
				c.reportEdit(path, fmt.Sprintf("inherits %s from %s", name, f.Name), promoted)
			}
			return
		}
	}
}

// try encodes the zero value of t, and adds a problem if the encoding method writes more than one
// value. Other errors are ignored, because they may be specific to the zero value.
func (c *checker) try(t reflect.Type, path string, m method) {
	if m != byCodec && m != byMsgpack { // msgpack writes the other methods' results as one value
		return
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() == reflect.Interface {
		return
	}
	_, err := Marshal(reflect.New(t).Interface())
	if several, ok := errors.AsType[*severalError](err); ok {
		c.reportEdit(path, fmt.Sprintf("%s writes %d values", methodNames[m].encode, several.values), severalValues)
	}
}

// ownMethod reports whether the named method is declared on t itself, and not promoted from an
// embedded field. It recognizes a promoted method by its compiler-generated wrapper, which has no
// source file.
func ownMethod(t reflect.Type, name string) bool {
	for _, t := range []reflect.Type{t, reflect.PointerTo(t)} {
		if m, ok := methodOf(t, name); ok {
			at := m.Func.Pointer()
			if file, _ := runtime.FuncForPC(at).FileLine(at); file != "<autogenerated>" {
				return true
			}
		}
	}
	return false
}

// methodOf returns the encoding method of t with the given name. It passes only constants to
// MethodByName, because a variable argument would make the linker keep every exported method of the
// program.
func methodOf(t reflect.Type, name string) (reflect.Method, bool) {
	switch name {
	case "MarshalMsg":
		return t.MethodByName("MarshalMsg")
	case "EncodeMsgpack":
		return t.MethodByName("EncodeMsgpack")
	case "MarshalMsgpack":
		return t.MethodByName("MarshalMsgpack")
	case "MarshalBinary":
		return t.MethodByName("MarshalBinary")
	}
	return t.MethodByName("MarshalText")
}
