package edit

import (
	"reflect"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// An index remembers what has been read of a document, so that any number of steps and paths read
// each container once. It is filled on demand.
type index struct {
	containers map[int]container // by offset
	byID       map[int64]place   // see document.objects
	traits     map[int]traits    // see document.identity; by the offset of the object
}

type container struct {
	byName map[string]place
	end    int
}

// newDocument returns the document of an encoded value, whose Go type t may be nil.
func newDocument(b []byte, graph bool, t reflect.Type) document {
	return document{b: b, graph: graph, typ: t, index: &index{containers: map[int]container{}, traits: map[int]traits{}}}
}

// container returns the children and the end of the value at i.
func (d document) container(i int) container {
	c, ok := d.containers[i]
	if !ok {
		c = container{map[string]place{}, codec.Skip(d.b, i, 1)}
		for name, p := range d.children(i) {
			if _, twice := c.byName[name]; !twice {
				c.byName[name] = p
			}
		}
		d.containers[i] = c
	}
	return c
}

// objects returns the maps that have an ID, by that ID.
func (d document) objects() map[int64]place {
	if d.byID == nil {
		d.byID = map[int64]place{}
		d.addObjects(place{})
	}
	return d.byID
}

// addObjects adds the objects at and below p to d.byID, and returns the end of p.
func (d document) addObjects(p place) int {
	class := d.class(p.start)
	if class != codec.Map && class != codec.Array {
		return codec.Skip(d.b, p.start, 1)
	}
	var id int64
	hasID := false
	n, at := d.header(p.start)
	for range n {
		c := place{parent: p.start, entry: at, start: at}
		if class == codec.Map {
			c.start = codec.Skip(d.b, at, 1)
			if key, _, _ := codec.ReadString(d.b, at); string(key) == patch.IDKey {
				id, _, hasID = codec.ReadInt(d.b, c.start)
			}
		}
		at = d.addObjects(c)
	}
	p.end = at
	if hasID {
		d.byID[id] = p
	}
	return at
}
