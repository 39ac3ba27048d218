package graph

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
)

// A Sharing remembers some of the pointers and maps in the graphs that it is shown, to find those
// that several graphs contain. It keeps no graph alive. The zero value is ready to use, and it is
// safe for concurrent use.
type Sharing struct {
	mu     sync.Mutex
	owners map[uintptr]owner // by the address of a value
	found  map[int]bool      // by field.number
}

// An owner is the latest graph in which a value was seen.
type owner struct {
	value, root weakAddress
	name        string

	// plain is set instead of value if that contains no pointers. It may then lie in memory that Go
	// does not manage, for which a weak pointer is a fatal error.
	plain address
}

// A SharedValue is a pointer or map that two graphs contain.
type SharedValue struct {
	Path  string // in the graph that was passed to Find
	Other string // the name of the other graph
}

// These limit the time and the memory that a Sharing needs for large or many graphs.
const (
	ownersPerField = 8 // added by one call of Find
	maxOwners      = 4096
	maxPlainBytes  = 2048
)

// Find returns the values in the graph at root that it has seen under another root with another
// name. It returns one value for each field in its lifetime, and none that lies behind another
// shared value. It ignores slices, which cannot be external values, and converted types.
func (s *Sharing) Find(c *Codec, name string, root any) (shared []SharedValue) {
	e := encoders.Get().(*encoder)
	defer func() {
		_ = recover() // Encode reports what is wrong with a graph.
		e.reset()
		encoders.Put(e)
	}()
	a := addressOf(reflect.ValueOf(root))
	e.Codec = c
	e.ids = &Identities{Anonymous: true}
	e.unconverted = true
	e.root = e.nodes.get(nodeKey{a.number(), c.root, pointerNode})
	e.root.at = a
	e.scan()
	e.findAliases()

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owners == nil {
		s.owners, s.found = map[uintptr]owner{}, map[int]bool{}
	}
	self := owner{root: a.weak(), name: strings.Clone(name)}
	outside, own := map[uintptr]bool{}, map[int][]*node{}
	for _, n := range e.queue[1:] { // A node follows its container.
		switch o, known := s.owners[n.start]; {
		case outside[n.place.container]:
			outside[n.start] = true
		case n.via == nil, n.within != nil, n.len != pointerNode && n.via.op != opMap:
		case known && (o.plain == n.at || o.value.strong() == n.at) && o.root != self.root && o.name != name:
			outside[n.start] = true
			if !s.found[n.place.field.number] {
				s.found[n.place.field.number] = true
				shared = append(shared, SharedValue{e.pathTo(n.home), o.name})
			}
		default:
			own[n.place.field.number] = append(own[n.place.field.number], n)
		}
	}
	for _, nodes := range own {
		rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		for _, n := range nodes[:min(len(nodes), ownersPerField)] {
			if n.len == mapNode || hasPointers(n.plan.typ) {
				s.add(n.start, owner{value: n.at.weak(), root: self.root, name: self.name})
			} else if n.plan.size <= maxPlainBytes {
				s.add(n.start, owner{plain: n.at, root: self.root, name: self.name})
			}
		}
	}
	return shared
}

func hasPointers(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return t.Len() > 0 && hasPointers(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if hasPointers(f.Type) {
				return true
			}
		}
		return false
	}
	return t.Kind() > reflect.Complex128
}

// add remembers the owner of a value, if necessary in place of an arbitrary other one.
func (s *Sharing) add(value uintptr, o owner) {
	for other := range s.owners {
		if len(s.owners) < maxOwners {
			break
		}
		delete(s.owners, other)
	}
	s.owners[value] = o
}
