package graph

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A shape describes the structure of the documents that a Codec writes. It omits the names of
// struct types, so that they can be renamed.
type shape struct {
	Types    []shapeType `json:"types"` // the first is the root
	External []string    `json:"external,omitempty"`
}

// A shapeType describes one type in a shape. Key, Elem and Fields refer to other types by their
// indexes in shape.Types.
type shapeType struct {
	Kind   string         `json:"kind"`
	Name   string         `json:"name,omitempty"` // set for a type that encodes itself
	Len    int            `json:"len,omitempty"`
	Key    int            `json:"key,omitempty"`
	Elem   int            `json:"elem,omitempty"`
	Fields map[string]int `json:"fields,omitempty"` // a struct's fields, or the types that an interface may hold
}

// kind returns the shapeType.Kind of p.
func (p *plan) kind() string {
	switch p.op {
	case opInt:
		return fmt.Sprint("int", p.bits())
	case opUint:
		return fmt.Sprint("uint", p.bits())
	case opFloat:
		return fmt.Sprint("float", p.bits())
	case opAtomic:
		return atomicShapes[p.typ.Name()]
	}
	return [...]string{opInvalid: "invalid", opBool: "bool", opString: "string", opTime: "time", opLeaf: "opaque", opStruct: "struct",
		opArray: "array", opSlice: "slice", opMap: "map", opSyncMap: "map", opPointer: "pointer", opInterface: "interface"}[p.op]
}

// bits returns the size of a numeric type in bits. int and uint count as 64 bits on all platforms.
func (p *plan) bits() int {
	if k := p.typ.Kind().String(); k == "int" || k == "uint" {
		return 64
	}
	return p.typ.Bits()
}

// Shape returns a description of the documents that c writes. It is stored, so that a later version
// of the application can pass it to Losses.
func (c *Codec) Shape() string {
	s := shape{External: slices.Sorted(maps.Keys(c.external))}
	numbers := map[*plan]int{}
	var add func(*plan) int
	add = func(p *plan) int {
		if n, ok := numbers[p]; ok || p == nil {
			return n
		}
		n := len(s.Types)
		numbers[p], s.Types = n, append(s.Types, shapeType{})
		t := shapeType{Kind: p.kind(), Len: p.len, Key: add(p.key), Elem: add(p.elem), Fields: map[string]int{}}
		switch p.op {
		case opLeaf:
			t.Name = p.typ.String()
		case opStruct:
			for _, f := range p.fields {
				t.Fields[f.name] = add(f.plan)
			}
		case opInterface:
			for _, ct := range c.implementations(p) {
				if !ct.builtin || ct.plan.op == opPointer { // The random sources may change with Go.
					t.Fields[ct.name] = add(ct.plan)
				}
			}
		}
		s.Types[n] = t
		return n
	}
	add(c.root)
	b, _ := json.Marshal(s) // It contains only strings and numbers.
	return string(b)
}

// A Loss is a field, type or external value that stored documents may contain, but that the current
// Codec cannot decode.
type Loss struct {
	Name    string // as Options.Without would list it; "" if it cannot be dropped
	Problem string // a sentence that describes the loss and how to fix it
}

// AcceptLoss adds a name to Options.Without. It must be called before the Codec is in use.
func (c *Codec) AcceptLoss(name string) { c.dropped[name] = true }

// Losses returns what c would fail to decode in the documents of an earlier Codec. stored is the
// Shape of that Codec.
func (c *Codec) Losses(stored string) ([]Loss, error) {
	cmp := comparison{Codec: c, seen: map[comparedPair]bool{}}
	if err := json.Unmarshal([]byte(stored), &cmp.old); err != nil {
		return nil, err
	}
	invalid := func(n int) bool { return n < 0 || n >= len(cmp.old.Types) }
	if invalid(0) || slices.ContainsFunc(cmp.old.Types, func(t shapeType) bool {
		return invalid(t.Key) || invalid(t.Elem) || slices.ContainsFunc(slices.Collect(maps.Values(t.Fields)), invalid)
	}) {
		return nil, errors.New("the stored description of the game's types refers to a type that is missing from the description")
	}
	for _, name := range cmp.old.External {
		if _, ok := c.external[name]; !ok {
			cmp.gone(name, fmt.Sprintf("stored games may refer to the external value %q: add it to Kind.External again", name))
		}
	}
	cmp.compare(0, c.root, c.root.name)
	return cmp.losses, nil
}

type comparison struct {
	*Codec
	old    shape
	seen   map[comparedPair]bool
	losses []Loss
}

type comparedPair struct {
	old int
	now *plan
}

func (c *comparison) gone(name, problem string) {
	if !c.dropped[name] {
		c.losses = append(c.losses, Loss{name, fmt.Sprintf("%s, list a migration, or list %q in Kind.Without if it may be lost", problem, name)})
	}
}

// compare compares the stored type c.old.Types[index] with the current type, whose plan is p. It
// adds to c.losses each part of the stored type that the current type cannot hold. where names the
// field in which the type occurs, for messages.
func (c *comparison) compare(index int, p *plan, where string) {
	old, kind := c.old.Types[index], p.kind()
	pair := comparedPair{index, p}
	if c.seen[pair] || old.Kind == "invalid" { // No value of an invalid type was stored.
		return
	}
	c.seen[pair] = true
	switch {
	case old.Kind == "struct" && kind == "struct":
		for _, name := range slices.Sorted(maps.Keys(old.Fields)) {
			if i, ok := p.byName[name]; ok {
				c.compare(old.Fields[name], p.fields[i].plan, p.name+"."+p.fields[i].goName)
			} else {
				c.gone(p.name+"."+name, fmt.Sprintf("stored games have the field %s.%s, and the type does not: if it was renamed, tag it `keep:%q`; otherwise restore it", p.name, name, name))
			}
		}
		return // It stays seen, so that its fields are reported once.
	case old.Kind == "interface" && kind == "interface":
		for _, name := range slices.Sorted(maps.Keys(old.Fields)) {
			if ct := c.byName[name]; ct != nil && ct.plan.typ.Implements(p.typ) {
				c.compare(old.Fields[name], ct.plan, where)
			} else {
				c.gone(name, fmt.Sprintf("stored games may hold the type %q in %s: register it again with savepoint.RegisterType", name, where))
			}
		}
		return
	case old.Kind == "map" && kind == "map":
		c.compare(old.Key, p.key, where)
		c.compare(old.Elem, p.elem, where)
	case old.Kind == kind && (kind == "pointer" || kind == "slice"), old.Kind == "array" && (kind == "slice" || kind == "array" && old.Len <= p.len):
		c.compare(old.Elem, p.elem, where)
	case kind == "pointer" && p.elem.op < opSlice:
		c.compare(index, p.elem, where)
	case old.Kind == "opaque" && kind == "opaque" && old.Name == p.typ.String():
	case old.Kind != "opaque" && old.Kind != "array" && widens(old.Kind, kind):
	default:
		c.losses = append(c.losses, Loss{Problem: fmt.Sprintf("%s is stored as %s, which %v cannot hold: raise Kind.Version and list a migration that converts it, or give the field a new name and list the old one in Kind.Without", where, old.describe(), p.typ)})
	}
	delete(c.seen, pair) // Another field of the same types has a problem of its own.
}

func (t shapeType) describe() string {
	switch t.Kind {
	case "opaque":
		return t.Name
	case "array":
		return fmt.Sprintf("an array of %d elements", t.Len)
	}
	return t.Kind
}

// widens reports whether the basic type named to can hold every value of the basic type named from,
// as int64 can for int32. It follows the rules of package codec.
func widens(from, to string) bool {
	changes, err := codec.CompareShapes(from, to)
	return err == nil && len(changes) == 0
}
