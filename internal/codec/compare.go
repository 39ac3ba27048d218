package codec

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
)

// FirstDifference checks that a value survived a round trip. a is a value of a type that encodes
// itself, and b is the result of encoding and decoding a. FirstDifference returns the path of the
// first part that differs, in a form that can be appended to the path of a, such as
// ".Hand[2].rank". The path is empty if the values differ as a whole. Both values must be
// addressable or obtained through exported fields only.
//
// Unexported fields are compared too, and cycles are allowed. These are not differences:
//
//   - a nil and an empty slice or map, or two NaNs;
//   - functions, channels, locks, timers and loggers;
//   - fields tagged `msgpack:"-"`, and unexported fields whose name marks them as a cache;
//   - an unexported pointer or map that is nil in a and that decoding has initialized;
//   - values that their own Equal or Equals method reports as equal, or Cmp if they are numbers.
//
// FirstDifference modifies neither value.
func FirstDifference(a, b reflect.Value) (path string, differs bool) {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return "", a.IsValid() || b.IsValid()
	}
	var c comparer
	if c.same(ruleOf(a.Type()), accessible(a), accessible(b)) {
		return "", false
	}
	return joinReversed(c.path), true
}

// SameValues reports whether two decoded values are equal by the rules of FirstDifference.
func SameValues(a, b any) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	_, lost := FirstDifference(x, y)
	_, gained := FirstDifference(y, x)
	return !lost && !gained
}

// maxPathSteps limits the length of a reported path, which a linked list could make very long.
const maxPathSteps = 32

// joinReversed joins steps, which are listed from the innermost to the outermost, into a path such
// as ".Hand[2].rank". It shortens a path of more than maxPathSteps steps.
func joinReversed(steps []string) string {
	slices.Reverse(steps)
	if n := len(steps); n > maxPathSteps {
		return strings.Join(steps[:maxPathSteps-1], "") + "..." + strings.TrimPrefix(steps[n-1], ".")
	}
	return strings.Join(steps, "")
}

// accessible returns v as an addressable value whose methods can be called, even if it is an
// unexported field. A value that is not addressable is copied.
func accessible(v reflect.Value) reflect.Value {
	switch {
	case !v.CanAddr():
		c := reflect.New(v.Type()).Elem()
		c.Set(v)
		return c
	case !v.CanInterface():
		return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
	}
	return v
}

// A comparer holds the state of one comparison.
type comparer struct {
	documents bool // in an any, numbers, strings, slices and maps may become their document types

	path    []string              // of the difference, innermost step first
	depth   int                   // references followed to reach the current values
	outer   [shallowDepth]visited // the first of those references
	visited map[visited]bool      // deeper references that are being compared or were found equal
}

// visited identifies a pair of pointers, maps or slices under comparison, so that a comparer can
// detect cycles.
type visited struct {
	a, b uintptr
	n    int
	rule *compareRule
}

// shallowDepth is the number of nested references that are tracked without allocating a map.
const shallowDepth = 3

// same reports whether a and b, which are addressable, are equal. If they differ, it appends the
// location of the difference to c.path.
func (c *comparer) same(r *compareRule, a, b reflect.Value) bool {
	switch {
	case r.ignored:
		return true
	case r.opaque:
		return r.equivalent(a, b)
	}
	// The structure is compared first because that is faster than a reflective call.
	if c.sameStructure(r, a, b) {
		return true
	}
	if r.equal == nil {
		return false
	}
	if r.equivalent(a, b) {
		c.path = c.path[:0]
		return true
	}
	return false
}

func (c *comparer) sameStructure(r *compareRule, a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Bool:
		return a.Bool() == b.Bool()
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return a.Int() == b.Int()
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return a.Uint() == b.Uint()
	case reflect.Float32, reflect.Float64:
		return sameFloat(a.Float(), b.Float())
	case reflect.Complex64, reflect.Complex128:
		x, y := a.Complex(), b.Complex()
		return sameFloat(real(x), real(y)) && sameFloat(imag(x), imag(y))
	case reflect.String:
		return a.String() == b.String()
	case reflect.Struct:
		return c.sameFields(r, a, b)
	case reflect.Array:
		return c.sameElements(r, a, b)
	case reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil() || (!a.IsNil() && ruleOf(a.Elem().Type()).ignored)
		}
		x, y := accessible(a).Elem(), accessible(b).Elem()
		if x.Type() != y.Type() {
			fault, _ := faultInAny(x.Type())
			return c.documents && fault == Converted && Equal(x.Interface(), y.Interface())
		}
		return c.same(ruleOf(x.Type()), accessible(x), accessible(y))
	}
	return c.sameReferences(r, a, b)
}

func sameFloat(x, y float64) bool { return x == y || (math.IsNaN(x) && math.IsNaN(y)) }

func (c *comparer) sameFields(r *compareRule, a, b reflect.Value) bool {
	for i := range r.fields {
		f := &r.fields[i]
		x := a.Field(f.index)
		if f.lazy && x.IsNil() {
			continue
		}
		if !c.same(f.rule, x, b.Field(f.index)) {
			c.path = append(c.path, f.step)
			return false
		}
	}
	return true
}

// sameReferences compares two pointers, slices or maps.
func (c *comparer) sameReferences(r *compareRule, a, b reflect.Value) (same bool) {
	pair := visited{a: a.Pointer(), b: b.Pointer(), rule: r}
	if a.Kind() == reflect.Pointer {
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
	} else if pair.n = a.Len(); pair.n != b.Len() || pair.n == 0 {
		return pair.n == b.Len()
	}
	if pair.a == pair.b || c.visited[pair] || slices.Contains(c.outer[:min(c.depth, shallowDepth)], pair) {
		return true
	}
	c.depth++
	if c.depth <= shallowDepth {
		c.outer[c.depth-1] = pair
	} else {
		if c.visited == nil {
			c.visited = map[visited]bool{}
		}
		c.visited[pair] = true
	}
	switch a.Kind() {
	case reflect.Pointer:
		same = c.same(r.elem, a.Elem(), b.Elem())
	case reflect.Slice:
		same = c.sameElements(r, a, b)
	default:
		same = c.sameEntries(r, accessible(a), accessible(b))
	}
	c.depth--
	if !same {
		delete(c.visited, pair) // An Equal method further out may accept the difference.
	}
	return same
}

func (c *comparer) sameElements(r *compareRule, a, b reflect.Value) bool {
	if r.bytes && bytes.Equal(a.Bytes(), b.Bytes()) {
		return true
	}
	for i := range a.Len() {
		if !c.same(r.elem, a.Index(i), b.Index(i)) {
			c.path = append(c.path, fmt.Sprintf("[%d]", i))
			return false
		}
	}
	return true
}

// sameEntries compares two maps of equal length. If several entries differ, it reports the entry
// whose key sorts first, so that the path does not depend on the order of iteration.
func (c *comparer) sameEntries(r *compareRule, a, b reflect.Value) bool {
	var first []string
	var unmatched []comparedEntry // of b, listed when the first key is not found
	listed := false
	for key, x := range a.Seq2() {
		y := b.MapIndex(key)
		if !y.IsValid() && !r.plainKeys {
			if !listed {
				unmatched, listed = entriesNotIn(b, a), true
			}
			y, unmatched = c.takeEntry(r.key, key, unmatched)
		}
		if y.IsValid() && c.same(r.elem, accessible(x), accessible(y)) {
			continue
		}
		if path := append(c.path, AnyKey); first == nil || slices.Compare(path, first) < 0 {
			first = path
		}
		c.path = nil
		if !r.plainKeys || c.depth > shallowDepth { // Looking at all entries could take too long.
			break
		}
	}
	c.path = first
	return first == nil
}

type comparedEntry struct{ key, value reflect.Value }

// entriesNotIn returns the entries of m whose keys other does not contain.
func entriesNotIn(m, other reflect.Value) (entries []comparedEntry) {
	for key, value := range m.Seq2() {
		if !other.MapIndex(key).IsValid() {
			entries = append(entries, comparedEntry{accessible(key), value})
		}
	}
	return entries
}

// takeEntry finds the entry whose key is equivalent to key. It returns that entry's value, or the
// zero Value if there is none, and the remaining entries. It is for keys that a map lookup misses
// because they are equivalent but not ==, such as pointers, times and NaNs.
func (c *comparer) takeEntry(r *compareRule, key reflect.Value, entries []comparedEntry) (reflect.Value, []comparedEntry) {
	key = accessible(key)
	for i, e := range entries {
		same := c.same(r, key, e.key)
		c.path = c.path[:0]
		if same {
			return e.value, slices.Delete(entries, i, i+1)
		}
	}
	return reflect.Value{}, entries
}
