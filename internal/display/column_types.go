package display

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file checks the path of a Column against the shapes in a kind's note.

// Expect makes r use the encoded notes, by the stored names of their kinds, in place of those in the
// file. A release stores its note only when it first writes to the kind.
func (r *Reader) Expect(notes map[string][]byte) {
	for kind, encoded := range notes {
		if n, err := kindnote.Parse(encoded); err == nil {
			r.notes[kind] = &n
		}
	}
}

// nodes returns the types that a source has had, latest first. The result is not empty.
func (r *Reader) nodes(ctx context.Context, s Source) (nodes []*codec.Node) {
	if stored, _, _ := kindnote.Read(ctx, r.eng, s.Kind); stored.StoredAs != "" {
		s.Kind = stored.StoredAs
	}
	if s.Event == record.Replaced {
		s.Event = ""
	}
	if s.Event == "" && r.schema(ctx, s.Kind).kept {
		s.Event = record.GraphShape
	}
	nodeOf := codec.NodeOfShape
	if s.Event == record.GraphShape {
		nodeOf = nodeOfGraph
	}
	if s.Shape != "" {
		nodes = append(nodes, nodeOf(s.Shape))
	}
	note := r.note(ctx, s.Kind)
	for _, shape := range slices.Backward(note.Shapes) {
		if shape.Event == s.Event && len(shape.Versions) > 0 { // see kindnote.Note.Retire
			nodes = append(nodes, nodeOf(shape.Text))
		}
	}
	if nodes == nil || note.Old { // see kindnote.Note.MayDescribe
		nodes = append(nodes, nil)
	}
	return nodes
}

// nodeOfGraph is like codec.NodeOfShape, for the games of package keep.
func nodeOfGraph(text string) *codec.Node {
	s, err := graphdoc.ParseShape(text)
	if err != nil {
		return nil
	}
	seen := map[int]*codec.Node{}
	var node func(int) *codec.Node
	node = func(i int) *codec.Node {
		for range s.Types { // Pointers may form a cycle.
			if s.Types[i].Kind == "pointer" {
				i = s.Types[i].Elem
			}
		}
		switch t := s.Types[i]; {
		case seen[i] != nil:
		case t.Kind == "struct":
			n := &codec.Node{Fields: map[string]*codec.Node{}}
			seen[i] = n
			for name, field := range t.Fields {
				n.Fields[name] = node(field)
			}
		case t.IsContainer():
			n := &codec.Node{IsList: t.Kind != "map", IsMap: t.Kind == "map"}
			seen[i] = n
			n.Elem = node(t.Elem)
		}
		return seen[i]
	}
	return node(0)
}

// A misfit is the step at which a path leaves a type.
type misfit struct {
	step   int
	inList bool
	fields []string // those that the step could select
}

func (m *misfit) String() string {
	if m.inList {
		return "is a list, so an index such as [0] must follow"
	}
	return having(slices.Compact(slices.Sorted(slices.Values(m.fields))))
}

// fit follows c.path through a type, and notes the aliases on the way. If the type cannot tell
// whether the path is right, sure is false and the misfit is nil.
func (c *Column) fit(n *codec.Node, aliases map[int]string) (sure bool, _ *misfit) {
	sure = true
	for i, step := range c.path {
		switch {
		case n == nil || strings.HasPrefix(step.Name, "$"): // such as $keep
			return false, nil
		case n.IsList:
			if _, isSpan := parseSpan(step.Name); isSpan {
				continue
			}
			if index, err := strconv.Atoi(step.Name); err != nil || index < 0 {
				return false, &misfit{step: i, inList: true}
			}
			n = n.Elem
		case n.IsMap:
			n, sure = n.Elem, sure && step.Bracketed // After a dot, it may be meant as a field.
		default:
			field, ok := n.Fields[step.Name]
			for name, alias := range n.Aliases {
				switch step.Name {
				case name:
					aliases[i] = alias
				case alias:
					aliases[i] = name
				}
			}
			if !ok {
				field, ok = n.Fields[aliases[i]]
			}
			if !ok {
				return false, &misfit{step: i, fields: slices.Collect(maps.Keys(n.Fields))}
			}
			n = field
		}
	}
	return sure, nil
}
