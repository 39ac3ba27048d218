package edit

import (
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// These belong to the documents of package keep; see docs/internals/FORMAT.md.
const (
	refKey      = "$ref"
	atKey       = "$at"
	lenKey      = "$len"
	objectsKey  = "$objects"
	externalKey = "$external"

	minLastingID = 1 << 24 // IDs from here on identify an object throughout a game's history
)

// A document is an encoded state. Its values are identified by their offsets.
type document struct {
	b     []byte
	graph bool         // see Type.Graph
	typ   reflect.Type // see Type.Go
	*index

	resized map[int]int // by how many elements a batch changes the lengths of lists
}

// A place is where a value is, or would be inserted.
type place struct {
	parent int // the map, list or byte string that contains it
	entry  int // where its key starts; the same as start if it has none
	start  int
	end    int // the same as start if the value is absent
	index  int // in a list

	typ    reflect.Type // of the value, if it is known; see storedType
	key    []byte       // the encoded key of an absent map entry
	owners []string     // what identifies the objects that the path leads through
}

func (d document) class(i int) codec.Class { return codec.ClassOf(d.b[i]) }

// header returns the number of children of the value at i, and the offset of the first.
func (d document) header(i int) (n, first int) {
	switch d.class(i) {
	case codec.Map:
		n, first, _ = codec.ReadMap(d.b, i)
	case codec.Array:
		n, first, _ = codec.ReadArray(d.b, i)
	case codec.Binary:
		content, end, _ := codec.ReadBytes(d.b, i)
		n, first = len(content), end-len(content)
	default:
		first = codec.Skip(d.b, i, 1)
	}
	return n, first
}

// children yields the entries of a map or the elements of a list, by their keys or indexes.
func (d document) children(i int) iter.Seq2[string, place] {
	return func(yield func(string, place) bool) {
		n, at := d.header(i)
		for index := 0; index < n && d.class(i) != codec.Binary; index++ {
			name, p := "", place{parent: i, entry: at, start: at}
			if d.class(i) != codec.Map {
				name, p.index = strconv.Itoa(index), index
			} else if key, next, ok := codec.ReadString(d.b, at); ok {
				name, p.start = string(key), next
			} else {
				p.start = codec.Skip(d.b, at, 1)
				name = fmt.Sprint(decode(d.b[at:p.start]))
			}
			p.end = codec.Skip(d.b, p.start, 1)
			at = p.end
			if !yield(name, p) {
				return
			}
		}
	}
}

func (d document) child(i int, name string) (place, bool) {
	p, ok := d.container(i).byName[name]
	return p, ok
}

// has reports whether the value at i is a map with the given key.
func (d document) has(i int, key string) bool {
	_, ok := d.child(i, key)
	return ok
}

// number returns the integer that the map at i has under key.
func (d document) number(i int, key string) (n int64, ok bool) {
	if p, found := d.child(i, key); found {
		n, _, ok = codec.ReadInt(d.b, p.start)
	}
	return n, ok
}

// A window is the part of a list that a slice refers to. The zero value is the entire list.
type window struct {
	partial   bool
	from, len int
}

// target returns what the reference at i refers to.
func (d document) target(i int, id int64) (p place, w window, ok bool) {
	if id == 0 {
		p, ok = place{end: len(d.b)}, true
	} else if p, ok = d.objects()[id]; !ok {
		if p, ok = d.child(0, objectsKey); ok {
			p, ok = d.child(p.start, strconv.FormatInt(id, 10))
		}
	}
	var steps []any
	if at, found := d.child(i, atKey); found {
		steps, _ = decode(d.value(at)).([]any)
	}
	if n, found := d.number(i, lenKey); found {
		w = window{partial: true, len: int(n)}
		if last := len(steps) - 1; last >= 0 {
			from, isIndex := steps[last].(int64)
			w.from = int(from)
			steps = steps[:last]
			ok = ok && isIndex
		}
	}
	for _, s := range steps {
		if inner, wrapped := d.child(p.start, patch.ValueKey); wrapped {
			p = inner
		}
		if ok {
			p, ok = d.child(p.start, fmt.Sprint(s))
		}
	}
	return p, w, ok
}

// content follows references, and enters the wrappers of interfaces and objects.
func (d document) content(p place) (_ place, w window, _ error) {
	owners, typ := p.owners, p.typ
	for range codec.MaxDepth {
		p.owners, p.typ = owners, typ
		if d.class(p.parent) == codec.Binary || d.class(p.start) != codec.Map {
			return p, w, nil
		}
		if id, _ := d.number(p.start, patch.IDKey); d.graph && id >= minLastingID {
			owners = append(owners, strconv.FormatInt(id, 10))
		}
		inner, wrapped := d.child(p.start, patch.ValueKey)
		id, isRef := d.number(p.start, refKey)
		switch {
		case wrapped && (d.graph || d.has(p.start, codec.TypeKey)):
			p, typ = inner, d.wrappedType(p)
		case d.graph && isRef:
			p, w, isRef = d.target(p.start, id)
			if !isRef {
				return p, w, errors.New("the path leads through a reference that cannot be followed: name the place where the value is stored")
			}
		case d.graph && d.has(p.start, externalKey):
			return p, w, errors.New("the path leads into a value of Kind.External, which is not stored with the game")
		default:
			p.owners = owners
			return p, w, nil
		}
	}
	return p, w, errors.New("the path leads into a cycle of references")
}

// find returns the place of a path, whose last step may be absent. If the path ends at a reference
// or a wrapper, enter selects its content.
func (d document) find(steps fieldpath.Path, enter bool) (place, error) {
	return d.follow(steps, enter, func(place) {})
}

// follow is like find, and calls visit with the place of each step that it gets to.
func (d document) follow(steps fieldpath.Path, enter bool, visit func(place)) (place, error) {
	if d.index == nil { // It serves only this path.
		d = newDocument(d.b, d.graph, d.typ)
	}
	p := place{end: len(d.b), typ: storedType(d.typ)}
	for n, s := range steps {
		if d.class(p.parent) == codec.Binary {
			return p, fmt.Errorf("%s is an integer, which has no fields or elements", parentOf(steps[:n+1]))
		}
		outer := p
		w := window{}
		err := error(nil)
		if s.Name != patch.ValueKey || !d.has(p.start, s.Name) {
			outer, w, err = d.content(p)
		}
		isReserved := d.graph && slices.Contains([]string{patch.MetaKey, patch.IDKey, refKey}, s.Name)
		if isReserved && !d.has(outer.start, "$"+s.Name) { // A map key of that name is stored with $$.
			return p, fmt.Errorf("the library maintains %s: set the game's own fields", s.Name)
		}
		if err == nil {
			p, err = d.step(outer.start, w, steps[:n+1])
		}
		if err != nil {
			return p, err
		}
		p.typ = d.childType(outer, s.Name)
		if s.Name == patch.ValueKey && d.has(outer.start, s.Name) {
			p.typ = d.wrappedType(outer)
		}
		visit(p)
		p.owners = outer.owners
		if p.start == p.end && n < len(steps)-1 {
			return p, d.missing(p.parent, steps[:n+1])
		}
		p.owners = append(p.owners, d.identity(p)...)
	}
	if !enter || p.start == p.end {
		return p, nil
	}
	p, w, err := d.content(p)
	if err == nil && w.partial {
		err = errors.New("the list shares its elements with another: set them one by one")
	}
	return p, err
}

// step returns the place that the last step of path selects in the value at i.
func (d document) step(i int, w window, path fieldpath.Path) (place, error) {
	s := path[len(path)-1]
	n, first := d.header(i)
	end := d.container(i).end
	absent := place{parent: i, entry: end, start: end, end: end}
	switch class := d.class(i); {
	case class == codec.Array || class == codec.Binary:
		index, err := strconv.Atoi(s.Name)
		if err == nil && w.partial && index >= w.len {
			return absent, fmt.Errorf("%s has no element %d: its length is %d", parentOf(path), index, w.len)
		}
		if err != nil || index < 0 || index > n+max(0, d.resized[i]) || (index == n && class == codec.Binary) {
			return absent, d.missing(i, path)
		}
		index += w.from
		if class == codec.Binary {
			return place{parent: i, entry: first + index, start: first + index, end: first + index + 1}, nil
		}
		s.Name, absent.index = strconv.Itoa(index), index
	case class == codec.Map || d.b[i] == codec.Nil:
		if d.graph && strings.HasPrefix(s.Name, "$") && (d.has(i, "$"+s.Name) || !d.has(i, s.Name)) {
			s.Name = "$" + s.Name
		}
		absent.key = codec.AppendString(nil, s.Name)
		if key, err := strconv.ParseInt(s.Name, 10, 64); err == nil && ((n == 0 && !s.Quoted) || (n > 0 && d.class(first) == codec.Integer)) {
			absent.key, s.Name = codec.AppendInt(nil, key), strconv.FormatInt(key, 10)
		}
	default:
		return absent, fmt.Errorf("%s is %s, which has no fields or elements", parentOf(path), typeName(decode(d.b[i:end])))
	}
	if p, ok := d.child(i, s.Name); ok {
		return p, nil
	}
	return absent, nil
}

// parentOf names the value in which the last step of path selects, for messages.
func parentOf(path fieldpath.Path) string {
	if len(path) == 1 {
		return "the state"
	}
	return path[:len(path)-1].String()
}

// missing returns the error for a path whose last step selects nothing in the value at i.
func (d document) missing(i int, path fieldpath.Path) error {
	s := path[len(path)-1]
	n, _ := d.header(i)
	if c := d.class(i); c == codec.Array || c == codec.Binary {
		return fmt.Errorf("%s has no element %s: its length is %d", parentOf(path), s.Name, n)
	}
	var names []string
	for name := range d.children(i) {
		if strings.EqualFold(name, strings.ReplaceAll(s.Name, "_", "")) {
			return fmt.Errorf("%s has no field or key %q (did you mean %s?)", parentOf(path), s.Name, name)
		}
		if !strings.HasPrefix(name, "$") {
			names = append(names, name)
		}
	}
	if names == nil {
		return fmt.Errorf("%s has no field or key %q (it is empty)", parentOf(path), s.Name)
	}
	if most := 20; len(names) > most {
		names = append(names[:most], "...")
	}
	return fmt.Errorf("%s has no field or key %q (it has %s)", parentOf(path), s.Name, strings.Join(names, ", "))
}

// value returns the encoded value at p, or nil if it is absent.
func (d document) value(p place) []byte {
	switch {
	case p.start == p.end:
		return nil
	case d.class(p.parent) == codec.Binary:
		return codec.AppendInt(nil, int64(d.b[p.start]))
	}
	return d.b[p.start:p.end]
}
