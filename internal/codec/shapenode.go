package codec

// A Node tells what a path can select in the values of a type. A nil Node tells nothing, as for an
// interface or a type that encodes itself.
type Node struct {
	Fields  map[string]*Node  // not nil for a struct
	Aliases map[string]string // of those fields that have one, by name

	IsList, IsMap bool
	Elem          *Node // of a list or a map
}

// NodeOfShape returns the Node of a result of [Shape], or nil if text is not one.
func NodeOfShape(text string) *Node {
	s, err := parseShape(text)
	if err != nil {
		return nil
	}
	return s.node(map[*shape]*Node{})
}

func (s *shape) node(seen map[*shape]*Node) *Node {
	if n := seen[s]; n != nil {
		return n
	}
	n := &Node{}
	switch {
	case s.kind == '*':
		return s.elem.node(seen)
	case s.kind == '{':
		seen[s], n.Fields, n.Aliases = n, map[string]*Node{}, map[string]string{}
		for _, f := range s.fields {
			n.Fields[f.name] = f.shape.node(seen)
			if f.alias != "" {
				n.Aliases[f.name] = f.alias
			}
		}
	case s.kind == '[', s.kind == ']':
		n.IsList, n.Elem = true, s.elem.node(seen)
	case s.kind == 'm':
		n.IsMap, n.Elem = true, s.elem.node(seen)
	case s.kind != 'w', s.isInterface(), s.name == "bytes":
		return nil
	}
	return n
}
