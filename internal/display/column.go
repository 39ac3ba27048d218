package display

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// A Column selects the value at one path in many states or events, and tells a value that some of
// them lack from a mistyped path.
type Column struct {
	root    string // what the messages call the entire document
	path    fieldpath.Path
	aliases map[[2]string]map[int]string // by kind and event, other names of the steps by their indexes

	certain bool // the types have the path, so it is right even if no document has it
	changed bool // a type has the path only in some of its versions

	found, lacking int   // numbers of documents
	reached        []any // the longest start of the path that a document had
	nearest        any   // the value there
}

// A Source is the state of a kind if Event is empty, and otherwise one of its events.
type Source struct {
	Kind, Event string
	Shape       string // of the caller's own type, which the file may not know yet; may be empty
}

// Column returns the Column for a path in the documents of the sources, which messages call root.
// It fails if their types rule the path out.
func (r *Reader) Column(ctx context.Context, root string, p fieldpath.Path, sources ...Source) (*Column, error) {
	c := &Column{root: root, path: p, aliases: map[[2]string]map[int]string{}, nearest: absent{}}
	var furthest *misfit
	possible := len(sources) == 0
	for _, s := range sources {
		var have, lack bool
		aliases := map[int]string{}
		c.aliases[[2]string{s.Kind, s.Event}] = aliases
		for _, n := range r.nodes(ctx, s) {
			sure, m := c.fit(n, aliases)
			have, lack = have || sure, lack || !sure
			switch {
			case m == nil:
				possible = true
			case furthest == nil || m.step > furthest.step:
				furthest = m
			case m.step == furthest.step:
				furthest.fields = append(furthest.fields, m.fields...)
			}
		}
		c.certain, c.changed = c.certain || (have && !lack), c.changed || (have && lack)
	}
	if !possible {
		return nil, fmt.Errorf("%s %s", c.name(p[:furthest.step]), furthest)
	}
	return c, nil
}

// name returns the text of a start of the path.
func (c *Column) name(p fieldpath.Path) string {
	return append(fieldpath.Path{{Name: c.root}}, p...).String()
}

// Value returns the value in the readable form of a source's document, or nil if it has none.
func (c *Column) Value(from Source, doc any) any {
	aliases := c.aliases[[2]string{from.Kind, from.Event}]
	s := side{schema: schema{kept: has(doc, patch.MetaKey)}, root: doc, homes: homes{}}
	at, keys, ok := s.lookup(c.path, false)
	for p, tried := c.path, -1; !ok && len(keys) > tried && aliases[len(keys)] != ""; {
		p, tried = slices.Clone(p), len(keys)
		p[tried].Name = aliases[tried]
		at, keys, ok = s.lookup(p, false)
	}
	if ok {
		c.found++
		return s.withTargets(s.unwrap(at, "").v, true)
	}
	c.lacking++
	if c.nearest == (absent{}) || len(keys) > len(c.reached) {
		c.reached, c.nearest = keys, at.v
	}
	return nil
}

// Err returns an error if Value has seen documents, and neither they nor the types have the path.
func (c *Column) Err() error {
	if c.certain || c.found > 0 || c.lacking == 0 {
		return nil
	}
	s := schema{kept: has(c.nearest, patch.MetaKey)}
	return errors.New(s.describe(c.name(c.path[:min(len(c.reached), len(c.path))]), c.nearest))
}

// Outdated returns the number of documents that lacked the path, if the reason may be that another
// version of their type has stored them.
func (c *Column) Outdated() int {
	if !c.changed {
		return 0
	}
	return c.lacking
}

// Values returns the path of a change, and the old and new values. One that is absent is nil.
func (c Change) Values() (path string, old, now any) {
	orNil := func(v any) any {
		if v == (absent{}) {
			return nil
		}
		return v
	}
	return c.path, orNil(c.old), orNil(c.now)
}
