package graph

import "math/bits"

// A node is a piece of memory that can be referred to more than once: the target of a pointer, the
// elements of a slice, or a map.
type node struct {
	nodeKey
	at     address
	home   address   // the reference at which the node is written; nil for the root and for a union
	place  place     // the place of home
	via    *plan     // the type of that reference
	table  *table    // the entries of a map
	within *node     // the node whose memory contains this one
	id     uint32    // 0 if it has none
	known  *identity // from the previous encoding; nil if it had no ID

	visited  bool
	shared   bool // there is a reference other than home
	detached bool // it is written in the table of objects
}

type nodeKey struct {
	start uintptr
	plan  *plan // the plan of a pointer's target or a slice's element, or a map's plan.identity
	len   int   // the length of a slice, or one of the constants below
}

const (
	pointerNode = -1
	mapNode     = -2
	// The value of a converted type that can be nil. The key's plan is that of the converted type,
	// and node.at is the stand-in.
	convertedNode = -3 // start is the address that the value refers to
	convertedSlot = -4 // the value has no identity, and start is its own address
)

func (k nodeKey) isConverted() bool { return k.len <= convertedNode }

// hasMemory reports whether the node is a range of memory, into which other nodes may point.
func (k nodeKey) hasMemory() bool { return k.len >= pointerNode }

// end returns the address just past the node's memory. It is for pointer targets and slices, not
// for maps.
func (k nodeKey) end() uintptr { return k.start + uintptr(max(k.len, 1))*k.plan.size }

// A nodeSet is a hash table of nodes. It is several times faster than a Go map for this purpose,
// and keeps its memory from one encoding to the next.
type nodeSet struct {
	list   []*node
	slots  []int32 // indexes into list, plus 1; the length is a power of two
	chunks [][]node
}

const (
	chunkSize  = 256
	hashFactor = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
)

// find returns the node with key k, or nil if there is none. It also returns the index in s.slots
// where that node is or would be inserted.
func (s *nodeSet) find(k nodeKey) (*node, int) {
	mask := len(s.slots) - 1
	i := int((uint64(k.start) + uint64(k.len)<<40) * hashFactor >> bits.LeadingZeros64(uint64(mask)))
	for ; s.slots[i] != 0; i = (i + 1) & mask {
		if n := s.list[s.slots[i]-1]; n.nodeKey == k {
			return n, i
		}
	}
	return nil, i
}

// get returns the node with key k, and adds a new one if there is none.
func (s *nodeSet) get(k nodeKey) *node {
	if 2*len(s.list) >= len(s.slots) {
		s.slots = make([]int32, max(64, 4*len(s.slots)))
		for i, n := range s.list {
			_, slot := s.find(n.nodeKey)
			s.slots[slot] = int32(i + 1)
		}
	}
	n, slot := s.find(k)
	if n != nil {
		return n
	}
	i := len(s.list)
	if i/chunkSize == len(s.chunks) {
		s.chunks = append(s.chunks, make([]node, chunkSize))
	}
	n = &s.chunks[i/chunkSize][i%chunkSize]
	n.nodeKey = k
	s.list, s.slots[slot] = append(s.list, n), int32(i+1)
	return n
}

// reset removes all nodes, so that they do not keep a graph alive.
func (s *nodeSet) reset() {
	if len(s.slots) > 64*max(len(s.list), 64) {
		*s = nodeSet{}
	}
	for _, n := range s.list {
		*n = node{}
	}
	clear(s.slots)
	s.list = s.list[:0]
}
