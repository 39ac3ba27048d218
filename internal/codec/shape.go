package codec

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Shape returns a string that describes how values of type t are encoded. It lists the field names
// in sorted order (`Coins|Gold` for a field with the alias Gold) and their types, without the Go
// names of the types. CompareShapes parses it. Two types with the same shape can decode each
// other's encodings.
//
// A struct type that occurs again is referred to by number, so recursive types have shapes too. A
// type that encodes itself is opaque: its shape is its name or, if it has MarshalMsg, its name and
// fields. The shape of an interface lists the types that are registered for it at the time of the
// call.
//
// The result does not depend on the Go version or the order of fields, so it may be hashed.
func Shape(t reflect.Type) string {
	if t == nil {
		return "nil"
	}
	table := registry.Load()
	if known, ok := knownShapes.Load(t); ok && known.(knownShape).table == table {
		return known.(knownShape).text
	}
	text := describe(t)
	knownShapes.Store(t, knownShape{table, text})
	return text
}

var knownShapes sync.Map // reflect.Type -> knownShape

// A knownShape is a result of Shape. It is valid until another type is registered.
type knownShape struct {
	table *typeTable
	text  string
}

// describe computes the Shape of t.
func describe(t reflect.Type) string {
	s := shaper{seen: map[reflect.Type]int{}}
	base := t
	for base.Kind() == reflect.Pointer && base.Name() == "" {
		base = base.Elem()
	}
	if p := planOf(base); p.marshalMsg || p.unmarshalMsg {
		s.keys, s.generated = []string{"msg", "msgpack"}, true
		s.printf("msg(%s)", fullName(base))
		if base.Kind() != reflect.Struct {
			return s.String()
		}
		s.printf(" ")
		s.number(base)
		s.fields(base)
		return s.String()
	}
	s.keys, s.documentsOnly = []string{"msgpack"}, DocumentsOnly[base]
	s.shape(t)
	return s.String()
}

// TupleNames returns the field names, in order, if text is the Shape of a struct that is stored as
// an array. Otherwise it returns nil.
func TupleNames(text string) (names []string) {
	s, err := parseShape(text)
	if err != nil || s.kind != '(' {
		return nil
	}
	for _, f := range s.fields {
		names = append(names, f.name)
	}
	return names
}

// CompareShapes returns the changes between two results of Shape, in depth-first order of the
// fields. In a recursive type, each field is compared once, under its shortest path. CompareShapes
// fails if an argument is not a valid shape.
//
// If no change is Gone or Retyped, everything written in the old shape can be read in the new one
// without loss, except for values of types that encode themselves. Widening an int8 to an int64, or
// replacing a T with a *T, loses nothing and is not reported as a change.
func CompareShapes(old, new string) ([]Change, error) {
	if old == new {
		return nil, nil
	}
	a, err := parseShape(old)
	if err != nil {
		return nil, fmt.Errorf("parse the old shape (type description): %w", err)
	}
	b, err := parseShape(new)
	if err != nil {
		return nil, fmt.Errorf("parse the new shape (type description): %w", err)
	}
	if strings.HasPrefix(old, "msg(") != strings.HasPrefix(new, "msg(") {
		return []Change{{What: Retyped, From: old, To: new}}, nil // MarshalMsg was added or removed
	}
	c := comparison{steps: 1 << 20}
	c.compare(a, b, "")
	if c.steps <= 0 {
		return nil, errors.New("compare the old and new types: the types are too complex, because they refer to each other in too many ways")
	}
	return c.list, nil
}

// A Change is a difference between two shapes that affects how old values are decoded.
type Change struct {
	// Path identifies the field as in Decoder.Drop: by stored field names, without slice indexes or
	// map keys, as in `Players.Gold`. It is empty for the value itself. In a registered type it
	// starts with the type's name, wherever the type occurs: `(fireball).Damage`, or `(fireball)`
	// for the type itself.
	Path string
	What What
	// From and To are the old and new shapes of the field, or empty if it does not exist.
	From, To string
}

// What is the kind of a Change.
type What uint8

const (
	Gone    What = iota + 1 // the field was removed, so its stored values cannot be read
	Added                   // the field is new, and is zero in old values
	Retyped                 // the field cannot hold all values that it held before
)

func (w What) String() string {
	switch w {
	case Gone:
		return "gone"
	case Added:
		return "added"
	case Retyped:
		return "retyped"
	}
	return fmt.Sprintf("What(%d)", uint8(w))
}

type shaper struct {
	strings.Builder
	seen map[reflect.Type]int // numbers of the structs met so far
	open []reflect.Type       // named types, other than structs, that contain the current type
	keys []string             // keys of struct tags

	numbered      int  // how many structs and interfaces have a number
	generated     bool // the root type has MarshalMsg, which has its own rules for keys and interfaces
	documentsOnly bool // see DocumentsOnly
}

// number assigns the next number to t, a struct or interface type. Later occurrences of t in the
// shape are written as that number, as in "#2".
func (s *shaper) number(t reflect.Type) {
	s.numbered++
	s.seen[t] = s.numbered
}

// fieldName writes the name and alias of a struct's field, followed by a colon. i is the field's
// index; every field but the first is preceded by a space.
func (s *shaper) fieldName(i int, name, alias string) {
	if i > 0 {
		s.printf(" ")
	}
	s.printf("%s", name)
	if alias != "" {
		s.printf("|%s", alias)
	}
	s.printf(":")
}

func (s *shaper) printf(format string, args ...any) { fmt.Fprintf(s, format, args...) }

func (s *shaper) shape(t reflect.Type) {
	if t == timeType {
		s.printf("time")
		return
	}
	if isInterface(t) && !s.generated && !s.documentsOnly {
		s.iface(t)
		return
	}
	if m, _ := encodedBy(t); m != byShape {
		s.printf("opaque(%s)", fullName(t))
		return
	}
	if decodedBy(t) != byShape {
		s.printf("opaque(%s)", fullName(t))
		return
	}
	switch {
	case t.Kind() == reflect.Struct:
		if n, ok := s.seen[t]; ok {
			s.printf("#%d", n)
			return
		}
		s.number(t)
	case t.Name() != "": // may contain itself without a struct: type tree []tree
		if i := slices.Index(s.open, t); i >= 0 {
			s.printf("^%d", len(s.open)-i)
			return
		}
		s.open = append(s.open, t)
		defer func() { s.open = s.open[:len(s.open)-1] }()
	}
	switch t.Kind() {
	case reflect.Int:
		s.printf("int64")
	case reflect.Uint:
		s.printf("uint64")
	case reflect.Interface:
		if t.NumMethod() == 0 {
			s.printf("any")
		} else {
			s.printf("interface(%s)", fullName(t))
		}
	case reflect.Pointer:
		s.printf("*")
		s.shape(t.Elem())
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			s.printf("bytes")
			return
		}
		s.printf("[]")
		s.shape(t.Elem())
	case reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			s.printf("bytes[%d]", t.Len())
			return
		}
		s.printf("[%d]", t.Len())
		s.shape(t.Elem())
	case reflect.Map:
		s.printf("map[")
		if k := keyPlanOf(t.Key()); k != nil && !s.generated {
			s.printf("key(")
			s.keyShape(k)
			s.printf(")")
		} else {
			s.shape(t.Key())
		}
		s.printf("]")
		s.shape(t.Elem())
	case reflect.Struct:
		s.fields(t)
	default:
		s.printf("%s", t.Kind())
	}
}

func (s *shaper) fields(t reflect.Type) {
	l := layoutOf(t, s.keys)
	open, end := "{", "}"
	if l.asArray { // the order of fields is part of the encoding
		open, end = "(", ")"
	} else {
		slices.SortStableFunc(l.fields, func(a, b field) int { return strings.Compare(a.name, b.name) })
	}
	s.printf("%s", open)
	for i, f := range l.fields {
		s.fieldName(i, f.name, f.alias())
		s.shape(f.typ)
	}
	s.printf("%s", end)
}

// A comparison compares the shape of old values with the shape of their new type.
type comparison struct {
	list       []Change
	open       [][2]*shape // structs that contain the current ones
	interfaces [][2]*shape // that have been compared
	steps      int         // remaining work budget, since a struct may be reachable by very many paths
}

func (c *comparison) compare(a, b *shape, path string) {
	c.steps -= 10 + len(c.open) + len(path)
	if c.steps <= 0 {
		return
	}
	retyped := func() { c.report(path, Retyped, a.text, b.text) }
	switch {
	case b.kind == '*' && a.kind != '*':
		c.compare(a, b.elem, path)
	case a.isInterface() && b.isInterface() && (a.name == b.name || b.name == "any"):
		c.variants(a, b)
	case a.kind == 'k' && b.kind == 'k':
		c.compare(a.elem, b.elem, path)
	case b.kind == 'w' && b.name == "any":
		if !a.isDocument(nil) {
			retyped()
		}
	case b.kind == '[' && (a.kind == '[' || a.kind == ']'), b.kind == ']' && a.kind == ']' && a.len <= b.len, a.kind == '*' && b.kind == '*':
		c.compare(a.elem, b.elem, path)
	case a.kind == 'm' && b.kind == 'm':
		key := comparison{steps: c.steps}
		key.compare(a.key, b.key, "")
		c.steps = key.steps
		if slices.ContainsFunc(key.list, func(c Change) bool { return c.What != Added }) {
			retyped()
			return
		}
		c.compare(a.elem, b.elem, path)
	case a.kind == '{' && (b.kind == '{' || b.kind == '('):
		c.structs(a, b, path)
	case a.kind == '(' && b.kind == '(':
		c.tuples(a, b, path)
	case a.kind == 'w' && b.kind == 'w' && widens(a, b), a.kind == b.kind && strings.IndexByte("otb", a.kind) >= 0 && sameName(a.name, b.name), a.kind == '^' && b.kind == '^' && a.len == b.len:
	default:
		retyped()
	}
}

func (c *comparison) report(path string, what What, from, to string) {
	// Two interfaces that can hold the same registered type find the same changes in it.
	if strings.HasPrefix(path, "(") && slices.ContainsFunc(c.list, func(old Change) bool { return old.Path == path && old.What == what }) {
		return
	}
	c.list = append(c.list, Change{path, what, from, to})
}

func (c *comparison) structs(a, b *shape, path string) {
	if slices.Contains(c.open, [2]*shape{a, b}) {
		return
	}
	c.open = append(c.open, [2]*shape{a, b})
	defer func() { c.open = c.open[:len(c.open)-1] }()
	if path != "" {
		path += "."
	}
	kept := map[string]bool{}
	for _, f := range a.fields {
		g := b.field(f.name)
		if g == nil {
			c.report(path+f.name, Gone, f.shape.text, "")
			continue
		}
		kept[g.name] = true
		c.compare(f.shape, g.shape, path+f.name)
	}
	for _, g := range b.fields {
		if !kept[g.name] {
			c.report(path+g.name, Added, "", g.shape.text)
		}
	}
}

// tuples compares structs that are stored as arrays. Their fields are identified only by position,
// so new fields must come at the end.
func (c *comparison) tuples(a, b *shape, path string) {
	if slices.Contains(c.open, [2]*shape{a, b}) {
		return
	}
	c.open = append(c.open, [2]*shape{a, b})
	defer func() { c.open = c.open[:len(c.open)-1] }()
	for i, f := range a.fields {
		if i >= len(b.fields) || b.fields[i].name != f.name {
			c.report(path, Retyped, a.text, b.text)
			return
		}
	}
	if path != "" {
		path += "."
	}
	for i, g := range b.fields {
		if i < len(a.fields) {
			c.compare(a.fields[i].shape, g.shape, path+g.name)
		} else {
			c.report(path+g.name, Added, "", g.shape.text)
		}
	}
}

// numbers holds the size in bits of each integer type, and the precision of each float type.
var numbers = map[string]struct {
	class byte
	bits  int
}{
	"int8": {'i', 8}, "int16": {'i', 16}, "int32": {'i', 32}, "int64": {'i', 64}, "float32": {'f', 24},
	"uint8": {'u', 8}, "uint16": {'u', 16}, "uint32": {'u', 32}, "uint64": {'u', 64}, "float64": {'f', 53},
}

// widens reports whether the primitive type b can hold every value of the primitive type a.
func widens(a, b *shape) bool {
	if a.name == b.name {
		return a.name != "bytes" || b.len < 0 || (a.len >= 0 && a.len <= b.len)
	}
	m, ok := numbers[a.name]
	n, found := numbers[b.name]
	if !ok || !found {
		return false
	}
	switch {
	case m.class == n.class:
		return m.bits <= n.bits
	case n.class == 'i':
		return m.class == 'u' && m.bits < n.bits
	case n.class == 'f':
		return m.bits <= n.bits
	}
	return false
}

// sameName reports whether two Go type names denote the same type. One of them may lack its import
// path, as "url.URL" does compared with "net/url.URL".
func sameName(a, b string) bool {
	return a == b || strings.HasSuffix(a, "/"+b) || strings.HasSuffix(b, "/"+a)
}

// A shape is a parsed result of Shape.
type shape struct {
	// kind is one of:
	//
	//   - 'w': a word, such as int64; interfaces are the words any and oneof
	//   - '*', '[', ']', 'm': a pointer, a slice, an array, a map
	//   - '{', '(': a struct, and a struct that is stored as an array
	//   - 'o': a type that encodes itself
	//   - '^': a reference to an enclosing type
	//   - 'k': a map key that is stored as a string
	//   - 't', 'b': within such a key, a type with MarshalText or MarshalBinary
	kind   byte
	text   string
	name   string // of a word, or of a type that encodes itself
	len    int    // length of an array or of bytes (-1 for any length); for '^', its number
	key    *shape
	elem   *shape
	fields []shapeField

	variants []shapeField // the registered types of an interface
}

type shapeField struct {
	name, alias string
	shape       *shape
	gone        bool // in the result of parseUnion: the first shape lacks the field
}

// field returns the field that a stored name is decoded into, or nil.
func (s *shape) field(name string) *shapeField {
	for i, f := range s.fields {
		if f.name == name || f.alias == name {
			return &s.fields[i]
		}
	}
	return nil
}

// isDocument reports whether an any can hold every value of the shape.
func (s *shape) isDocument(open []*shape) bool {
	if s == nil || slices.Contains(open, s) {
		return true
	}
	open = append(open, s)
	switch s.kind {
	case 'o':
		return false
	case 'w':
		return s.name != "oneof"
	case 'm':
		if s.key.name != "string" && (numbers[s.key.name].class == 0 || numbers[s.key.name].class == 'f' || s.key.name == "uint64") {
			return false
		}
	}
	for _, f := range s.fields {
		if !f.shape.isDocument(open) {
			return false
		}
	}
	return s.elem.isDocument(open)
}

func parseShape(text string) (*shape, error) {
	text = AsInGo126(text)
	p := shapeParser{text: text}
	s, err := p.shape()
	if err == nil && p.i != len(text) {
		err = errors.New("unexpected trailing text")
	}
	if err != nil {
		return nil, fmt.Errorf("%.40q at %d: %w", text, p.i, err)
	}
	return s, nil
}

// A shapeParser parses a result of Shape.
type shapeParser struct {
	text    string
	i       int
	depth   int
	structs []*shape // ordered by their numbers in the text, which start at 1
}

func (p *shapeParser) shape() (s *shape, err error) {
	start := p.i
	p.depth++
	if p.depth > 200 {
		return nil, errors.New("nested too deeply")
	}
	defer func() { p.depth-- }()
	s = &shape{len: -1}
	switch {
	case p.take("#"):
		n, err := p.number(" ]})")
		if err != nil || n < 1 || n > len(p.structs) {
			return nil, errors.New("reference to a struct that has not been defined")
		}
		return p.structs[n-1], nil
	case p.take("^"):
		s.kind = '^'
		s.len, err = p.number(" ]})")
	case p.take("*"):
		s.kind = '*'
		s.elem, err = p.shape()
	case p.take("[]"):
		s.kind = '['
		s.elem, err = p.shape()
	case p.take("["):
		s.kind = ']'
		if s.len, err = p.number("]"); err == nil && p.take("]") {
			s.elem, err = p.shape()
		}
	case p.take("map["):
		s.kind = 'm'
		if s.key, err = p.shape(); err == nil && p.take("]") {
			s.elem, err = p.shape()
		}
	case p.take("{"):
		s.kind, err = '{', p.fields(s, '}')
	case p.take("("):
		s.kind, err = '(', p.fields(s, ')')
	case p.take("any{"), p.take("oneof{"):
		s.kind, s.name = 'w', p.text[start:p.i-1]
		err = p.variants(s)
	case p.take("key("):
		s.kind = 'k'
		if s.elem, err = p.shape(); err == nil && !p.take(")") {
			err = errors.New("missing closing parenthesis")
		}
	case p.take("text("), p.take("binary("):
		if s, err = p.opaque(s, start); err == nil && s.kind == 'o' {
			s.kind = p.text[start]
		}
		return s, err
	case p.take("msg("), p.take("opaque("), p.take("interface("):
		return p.opaque(s, start)
	default:
		s.kind, s.name = 'w', p.until(" ]})[")
		if s.name == "" {
			err = errors.New("missing type")
		} else if s.name == "bytes" && p.take("[") {
			if s.len, err = p.number("]"); err == nil && !p.take("]") {
				err = errors.New("missing closing bracket")
			}
		}
	}
	if err == nil && (s.kind == ']' || s.kind == 'm') && s.elem == nil {
		err = errors.New("missing closing bracket")
	}
	s.text = p.text[start:p.i]
	return s, err
}

func (p *shapeParser) fields(s *shape, end byte) error {
	p.structs = append(p.structs, s)
	for {
		if p.take(string(end)) {
			return nil
		}
		if len(s.fields) > 0 && !p.take(" ") {
			return errors.New("missing space between two fields")
		}
		name := p.until(":")
		if !p.take(":") || name != strings.TrimSpace(name) || name == "" {
			return errors.New("missing field name")
		}
		f := shapeField{name: name}
		f.name, f.alias, _ = strings.Cut(name, "|")
		if s.field(f.name) != nil || (f.alias != "" && s.field(f.alias) != nil) {
			return fmt.Errorf("two fields have the name %.40q", name)
		}
		var err error
		if f.shape, err = p.shape(); err != nil {
			return err
		}
		s.fields = append(s.fields, f)
	}
}

// opaque parses the rest of the shape of a type that encodes itself: the type's name and, if the
// type has MarshalMsg, its fields. start is the index in p.text at which that shape begins.
func (p *shapeParser) opaque(s *shape, start int) (*shape, error) {
	for open := 1; open > 0; p.i++ {
		if p.i == len(p.text) {
			return nil, errors.New("missing closing parenthesis")
		}
		switch p.text[p.i] {
		case '(':
			open++
		case ')':
			open--
		}
	}
	s.kind, s.text = 'o', p.text[start:p.i]
	_, name, _ := strings.Cut(s.text, "(")
	s.name = name[:len(name)-1]
	if strings.HasPrefix(s.text, "msg(") && p.take(" ") {
		return p.shape()
	}
	if name, ok := strings.CutPrefix(s.name, "*"); ok { // a pointer to such a type
		s.name = name
		return &shape{kind: '*', text: s.text, elem: s}, nil
	}
	return s, nil
}

// take consumes text if it comes next.
func (p *shapeParser) take(text string) bool {
	if !strings.HasPrefix(p.text[p.i:], text) {
		return false
	}
	p.i += len(text)
	return true
}

// until reads up to the next of the bytes in ends, or to the end.
func (p *shapeParser) until(ends string) string {
	rest := p.text[p.i:]
	if n := strings.IndexAny(rest, ends); n >= 0 {
		rest = rest[:n]
	}
	p.i += len(rest)
	return rest
}

func (p *shapeParser) number(ends string) (int, error) {
	n, err := strconv.ParseUint(p.until(ends), 10, 31)
	return int(n), err
}
