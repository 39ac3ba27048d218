package codec

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Narrow converts b, an encoded value of the shape now, to what a type of the shape old would have
// encoded: it omits the fields that old lacks, and gives renamed fields their former names. All
// other differences between the shapes are ignored, so the result need not fit old.
func Narrow(b []byte, now, old string) ([]byte, error) {
	b, _, err := NarrowToAny(b, []string{now}, []string{old})
	return b, err
}

// NarrowToAny is like Narrow if each side is only known to have one of several shapes. It keeps the
// fields that any shape in old has. Where shapes disagree otherwise, the first one counts. Neither
// list may be empty. lost lists the omitted fields that had a non-zero value, as sorted paths such
// as "Players.Gems". A path contains no indexes or map keys.
func NarrowToAny(b []byte, now, old []string) (_ []byte, lost []string, err error) {
	return narrowing{}.convert(b, now, old)
}

// NarrowTypes is like Narrow, but also replaces the values of registered types that old lacks by nil.
func NarrowTypes(b []byte, now, old string) ([]byte, error) {
	b, _, err := narrowing{types: true}.convert(b, []string{now}, []string{old})
	return b, err
}

// NarrowOmitting is like NarrowTypes, but omits a struct that has lost all of its fields. The option
// omitempty has that effect, and shapes do not record it.
func NarrowOmitting(b []byte, now, old string) ([]byte, error) {
	b, _, err := narrowing{types: true, omits: true}.convert(b, []string{now}, []string{old})
	return b, err
}

func (n narrowing) convert(b []byte, now, old []string) (_ []byte, lost []string, err error) {
	from, err := parseUnion(now)
	if err != nil {
		return nil, nil, err
	}
	to, err := parseUnion(old)
	if err != nil {
		return nil, nil, err
	}
	doc, err := Document(b)
	if err != nil {
		return nil, nil, err
	}
	n.lost = map[string]bool{}
	b, err = Marshal(n.narrow(doc, from, to))
	return b, slices.Sorted(maps.Keys(n.lost)), err
}

// parseUnion returns the first shape, extended by the fields that only later ones have.
func parseUnion(texts []string) (union *shape, err error) {
	for _, text := range texts {
		s, err := parseShape(text)
		switch {
		case err != nil:
			return nil, err
		case union == nil:
			union = s
		default:
			union.extend(s, map[[2]*shape]bool{})
		}
	}
	return union, nil
}

// extend adds the fields of other that s lacks, at any depth. seen ends the cycles of recursive
// types.
func (s *shape) extend(other *shape, seen map[[2]*shape]bool) {
	if s == nil || other == nil || seen[[2]*shape{s, other}] {
		return
	}
	seen[[2]*shape{s, other}] = true
	switch {
	case s.kind == '*':
		s.elem.extend(other, seen)
		return
	case other.kind == '*':
		s.extend(other.elem, seen)
		return
	}
	s.elem.extend(other.elem, seen)
	for _, v := range other.variants {
		if own := s.variant(v.name); own != nil {
			own.extend(v.shape, seen)
		} else {
			s.variants = append(s.variants, v)
		}
	}
	if s.kind != other.kind {
		return
	}
	for i, f := range other.fields {
		switch {
		case s.kind != '(':
			s.extendField(f, seen)
		case i < len(s.fields):
			s.fields[i].shape.extend(f.shape, seen)
		default:
			s.fields = append(s.fields, f)
		}
	}
}

// extendField merges f, a field of an earlier shape, into the struct s. A field with several former
// names is listed once for each.
func (s *shape) extendField(f shapeField, seen map[[2]*shape]bool) {
	// heir is the index of the field that f has become. A field that was renamed from f and still
	// exists takes precedence over one that has reused f's name.
	heir := -1
	for i, own := range s.fields {
		if own.name == f.name || own.alias == f.name {
			own.shape.extend(f.shape, seen)
			if heir < 0 || (own.alias == f.name && !own.gone) {
				heir = i
			}
		}
	}
	if heir < 0 {
		f.gone = true
		s.fields = append(s.fields, f)
		return
	}
	own := &s.fields[heir]
	own.alias = cmp.Or(own.alias, f.alias)
	if f.alias != "" && s.field(f.alias) == nil {
		f.name = own.name
		f.shape = own.shape
		f.gone = own.gone
		s.fields = append(s.fields, f)
	}
}

// A narrowing is a place in the document that is being narrowed.
type narrowing struct {
	path []string
	lost map[string]bool // the paths of the omitted values, in the entire document

	types bool // see NarrowTypes
	omits bool // see NarrowOmitting
}

// in returns the place of a field. It is valid until the next call.
func (n narrowing) in(field string) narrowing {
	n.path = append(n.path, field)
	return n
}

// omit records that the value of field f is omitted. f is nil if the field is unknown.
func (n narrowing) omit(v any, f *shapeField) {
	if !isZeroField(v, f) {
		n.lost[strings.Join(n.path, ".")] = true
	}
}

// isZeroField reports whether v is known to be the zero value of f, or an empty list or map.
func isZeroField(v any, f *shapeField) bool {
	if v == nil || (f != nil && f.shape.kind == '*') {
		return v == nil
	}
	if t, ok := v.(time.Time); ok {
		return t.IsZero()
	}
	if fields, ok := v.(map[string]any); ok && f != nil && f.shape.kind == '{' {
		for name, v := range fields {
			if !isZeroField(v, f.shape.field(name)) {
				return false
			}
		}
		return true
	}
	r := reflect.ValueOf(v)
	return r.IsZero() || ((r.Kind() == reflect.Slice || r.Kind() == reflect.Map) && r.Len() == 0)
}

// narrow implements Narrow for a document, which it may modify.
func (n narrowing) narrow(doc any, now, old *shape) any {
	for now.kind == '*' {
		now = now.elem
	}
	for old.kind == '*' {
		old = old.elem
	}
	containers := now.elem != nil && old.elem != nil
	switch v := doc.(type) {
	case []any:
		if now.kind == '(' && old.kind == '(' && len(v) <= len(now.fields) {
			for i := len(old.fields); i < len(v); i++ {
				n.in(cmp.Or(now.fields[i].name, strconv.Itoa(i))).omit(v[i], &now.fields[i])
			}
			v = v[:min(len(v), len(old.fields))]
			for i := range v {
				v[i] = n.in(cmp.Or(now.fields[i].name, strconv.Itoa(i))).narrow(v[i], now.fields[i].shape, old.fields[i].shape)
			}
		} else if containers {
			for i := range v {
				v[i] = n.narrow(v[i], now.elem, old.elem)
			}
		}
		return v
	case map[string]any:
		switch name, _ := v[TypeKey].(string); {
		case now.kind == '{' && old.kind == '{':
			return n.narrowStruct(v, now, old)
		case now.variant(name) != nil && old.variant(name) != nil:
			v[ValueKey] = n.narrow(v[ValueKey], now.variant(name), old.variant(name))
		case n.types && now.variant(name) != nil && old.isInterface():
			return nil
		case containers:
			narrowMap(n, v, now.elem, old.elem)
		}
	case map[int64]any:
		if containers {
			narrowMap(n, v, now.elem, old.elem)
		}
	case map[uint64]any:
		if containers {
			narrowMap(n, v, now.elem, old.elem)
		}
	}
	return doc
}

func (n narrowing) narrowStruct(fields map[string]any, now, old *shape) map[string]any {
	kept, omitted := make(map[string]any, len(old.fields)), maps.Clone(fields)
	for _, was := range old.fields {
		name, from := was.name, was.shape
		if f := now.field(was.name); f != nil {
			name, from = f.name, f.shape
			if other := now.field(was.alias); other != nil && other.name != name {
				was.alias = "" // The name now belongs to a different field.
			}
		}
		// The result of a migration need not have the shape now.
		for _, key := range []string{was.name, name, cmp.Or(was.alias, name)} {
			if v, ok := fields[key]; ok {
				kept[was.name] = n.in(key).narrow(v, from, was.shape)
				if n.omits && was.shape.kind == '{' && fieldCount(kept[was.name]) == 0 && fieldCount(v) > 0 {
					delete(kept, was.name)
				}
				delete(omitted, key)
				break
			}
		}
	}
	for name, v := range omitted {
		n.in(name).omit(v, now.field(name))
	}
	return kept
}

func fieldCount(doc any) int {
	fields, _ := doc.(map[string]any)
	return len(fields)
}

func narrowMap[K comparable](n narrowing, m map[K]any, now, old *shape) {
	for k, v := range m {
		m[k] = n.narrow(v, now, old)
	}
}
