package graph

// A survey describes a graph in use.
type survey struct {
	root   any
	ids    *Identities
	doc    []byte // nil if the graph cannot be encoded
	layout layout
	nodes  map[liveKey]liveNode

	decoded *image // see image
}

type liveKey struct {
	start uintptr
	spot
}

func liveKeyOf(k nodeKey, start uintptr) liveKey { return liveKey{start, spotOf(k, 0)} }

type liveNode struct {
	at  address
	cap int // of a slice
}

// survey encodes a graph, with the same meta entry as like.
func (c *Codec) survey(root any, ids *Identities, like []byte) *survey {
	s := &survey{root: root, ids: ids, nodes: map[liveKey]liveNode{}}
	doc, sightings, err := c.encode(nil, root, metaOf(like), ids, func(n *node) {
		key, size := liveKeyOf(n.nodeKey, n.start), n.len
		if n.len >= 0 && n.via != nil {
			size = at[sliceHeader](n.home).cap
		}
		s.nodes[key] = liveNode{n.at, max(size, s.nodes[key].cap)}
	})
	if err == nil {
		s.doc, s.layout = doc, ids.layout
		c.rememberSeats(ids, sightings)
	}
	return s
}

// image returns the image of the graph's document, or nil if there is none.
func (s *survey) image(c *Codec) *image {
	if s.decoded == nil && s.doc != nil {
		s.decoded, _ = c.imageOf(s.doc)
	}
	return s.decoded
}

// locate returns the memory of the objects in from, which is the graph's image. l is the layout
// that the graph had for the document to, or nil. origins maps each object of to whose memory is
// still in the graph to the object of from that has it.
func (s *survey) locate(from, to *image, l *layout) (live map[*object]liveNode, origins map[*object]*object) {
	live = make(map[*object]liveNode, len(from.filled))
	byAddress := make(map[liveKey]*object, len(from.filled))
	for o, start := range from.locate(&s.layout) {
		if key := liveKeyOf(o.nodeKey, start); !o.isConverted() && !s.nodes[key].at.isNil() {
			live[o], byAddress[key] = s.nodes[key], o
		}
	}
	if l != nil {
		origins = make(map[*object]*object, len(to.filled))
		for o, start := range to.locate(l) {
			origins[o] = byAddress[liveKeyOf(o.nodeKey, start)]
		}
	}
	return live, origins
}
