package graph

import (
	"hash/fnv"
	"math/rand/v2"
	"runtime"
	"sync"
)

// Identities remembers the IDs and homes of the nodes of one graph in memory, so that the next
// encoding uses them again and Restore can find the objects. It does not keep the graph alive. The
// zero value is ready to use.
//
// A resource is a pointer target that has skipped fields, typically a player with a connection.
// Restore must never give one player's connection to another, even when it restores a document from
// before a restart or a migration. So a resource gets a random ID, which no other object in the
// game's history has. Other nodes get small IDs, which take less space.
type Identities struct {
	// Deterministic derives the IDs of new resources from the most recently decoded document,
	// instead of choosing them at random. Decoding, converting and encoding a given document then
	// always has the same result.
	Deterministic bool
	// Anonymous numbers resources like other nodes. Equal graphs then have equal documents, which
	// are good only for comparing them.
	Anonymous bool
	// Holder, if it is not nil, gets the values of the graph at each encoding.
	Holder *Holder

	mu         sync.Mutex
	codec      *Codec // the Codec whose plans and fields known and hosts refer to
	known      []identity
	hosts      []bool // by hostIndex: whether a field led to the home of a node
	inner      []innerNode
	misses     int                          // encodings in a row that needed a scan
	last       uint32                       // the largest small ID so far
	companions map[connectionID]*companions // see seats.go
	seeded     rand.PCG                     // draws the IDs of resources if Deterministic is set

	layout layout          // of the latest encoding or decoding
	stored []versionLayout // oldest first
}

type identity struct {
	nodeKey
	id       uint32
	object   weakAddress // set for a resource with a random ID
	home     place
	detached bool
}

// An innerNode records that the memory of the node key lies within the node outer.
type innerNode struct{ key, outer nodeKey }

// Random IDs are in the range from minRandomID to maxID. Lower IDs are assigned sequentially.
const (
	minRandomID = 1 << 24
	maxID       = 1<<31 - 1
)

func (k nodeKey) isResource() bool { return k.len == pointerNode && k.plan.resource }

// resourceIDs maps the weakAddress of each resource to its ID, until the resource is garbage
// collected. It is global, so that a resource keeps its ID when it is saved as part of a different
// root.
var resourceIDs sync.Map

// seed seeds the generator of random IDs with a hash of doc, if ids.Deterministic is set.
func (ids *Identities) seed(doc []byte) {
	if ids.Deterministic {
		h := fnv.New64a()
		h.Write(doc)
		ids.seeded.Seed(h.Sum64(), 0)
	}
}

func (ids *Identities) randomID() uint32 {
	draw := rand.Uint64
	if ids.Deterministic {
		draw = ids.seeded.Uint64
	}
	return minRandomID + uint32(draw()%(maxID-minRandomID))
}

// remember records the identity of the node at address a for the next encoding.
func (ids *Identities) remember(i identity, a address) {
	if i.id < minRandomID {
		ids.last = max(ids.last, i.id)
	} else if i.isResource() && i.object == (weakAddress{}) {
		i.object = a.weak()
		if _, known := resourceIDs.Swap(i.object, i.id); !known {
			runtime.AddCleanup(at[byte](a), func(w weakAddress) { resourceIDs.Delete(w) }, i.object)
		}
	}
	ids.known = append(ids.known, i)
}

// recall creates a node for each identity that was remembered from the previous encoding or
// decoding. Nodes are matched by address, so a new value that reuses an old node's memory inherits
// its ID. That is harmless except for a resource, so recall leaves out resources that have been
// garbage collected.
func (e *encoder) recall() {
	if e.ids.codec != e.Codec { // A migration switches to another Codec.
		e.ids.codec = e.Codec
		e.ids.hosts = nil
		e.ids.inner = nil
		for j := range e.ids.known {
			if i := &e.ids.known[j]; i.plan != nil {
				i.plan, i.home = e.plans[i.plan.sliceType.Elem()], place{}
			}
		}
	}
	for j := range e.ids.known {
		i := &e.ids.known[j]
		if i.plan == nil || (i.isResource() && !e.ids.Deterministic && i.object.strong().isNil()) {
			continue
		}
		if n := e.nodes.get(i.nodeKey); n != e.root {
			n.id, n.known = i.id, i
		}
	}
}

// assignIDs gives an ID to each node that is shared, detached or a resource, and that has none yet.
func (e *encoder) assignIDs() {
	for _, n := range e.queue {
		if n.shared || n.detached || n.isResource() {
			e.assignID(n)
		}
		if n.id != 0 || n.shared {
			e.notable.add(n.start)
		}
	}
}

func (e *encoder) assignID(n *node) {
	switch {
	case n.id != 0 || n == e.root:
	case e.ids.last < minRandomID-1 && (!n.isResource() || e.ids.Anonymous):
		e.ids.last++
		n.id = e.ids.last
	default:
		if e.used == nil {
			e.used = map[uint32]bool{}
			for _, other := range e.nodes.list {
				e.used[other.id] = true
			}
		}
		if n.isResource() {
			id, _ := resourceIDs.Load(n.at.weak())
			n.id, _ = id.(uint32)
		}
		for n.id == 0 || e.used[n.id] {
			n.id = e.ids.randomID()
		}
		e.used[n.id] = true
	}
}

// rememberAll replaces the identities in e.ids with the identities from this encoding. A resource
// that is no longer in the graph stays remembered, because a failed save or an undo may bring it
// back.
func (e *encoder) rememberAll() {
	e.ids.known, e.ids.hosts = make([]identity, 0, len(e.ids.known)), e.hosts
	e.ids.inner = e.ids.inner[:0]
	for _, n := range e.nodes.list {
		if n.within != nil {
			e.ids.inner = append(e.ids.inner, innerNode{n.nodeKey, n.within.nodeKey})
		}
		if n.id == 0 {
			continue
		}
		i := identity{nodeKey: n.nodeKey, id: n.id, home: n.place, detached: n.detached}
		if n.known != nil {
			i.object = n.known.object
		}
		if n.visited || i.object != (weakAddress{}) {
			e.ids.remember(i, n.at)
		}
	}
}
