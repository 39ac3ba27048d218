package graph

import (
	"hash/fnv"
	"math/rand/v2"
	"sync"
)

// Identities remembers the IDs of the nodes of one graph in memory, so that the next encoding uses
// them again and Restore can find the objects. It does not keep the graph alive. The zero value is
// ready to use.
//
// A struct that has skipped fields and that a pointer refers to is a resource: typically a player
// with a connection. Restore must never give one player's connection to another, even when it goes
// back past a restart or a migration. So a resource gets a random ID, which no other object in the
// game's history has. Other nodes get small IDs, which take less space.
type Identities struct {
	// Deterministic derives the IDs of new resources from the document that was decoded last, so
	// that a conversion of a document always has the same result.
	Deterministic bool

	mu     sync.Mutex
	known  []identity
	last   uint32   // the largest small ID so far
	seeded rand.PCG // draws the IDs of resources if Deterministic is set
}

type identity struct {
	nodeKey
	id     uint32
	object weakAddress // of a resource with a random ID
}

// Random IDs are from minRandomID to maxID.
const (
	minRandomID = 1 << 24
	maxID       = 1<<31 - 1
)

func (k nodeKey) isResource() bool { return k.len == pointerNode && k.plan.resource }

// Empty reports whether there is nothing to remember.
func (ids *Identities) Empty() bool {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	return len(ids.known) == 0
}

// seed makes the IDs that a Deterministic encoding draws depend on a document.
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

// remember adds a node whose memory is at a.
func (ids *Identities) remember(k nodeKey, a address, id uint32) {
	i := identity{nodeKey: k, id: id}
	if id < minRandomID {
		ids.last = max(ids.last, id)
	} else if k.isResource() {
		i.object = a.weak()
	}
	ids.known = append(ids.known, i)
}

// recall creates a node for each remembered ID. If other data has taken a node's place in memory, it
// inherits the ID, which is harmless except for a resource.
func (e *encoder) recall() {
	for _, i := range e.ids.known {
		if i.isResource() && !e.ids.Deterministic && i.object.strong().isNil() {
			continue
		}
		k := i.nodeKey
		if k.plan = e.plans[k.plan.sliceType.Elem()]; k.plan != nil { // A migration changes the Codec.
			if n := e.nodes.get(k); n != e.root {
				n.id, n.object = i.id, i.object
			}
		}
	}
}

// assignIDs gives an ID to each node that needs one.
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
	case e.ids.last < minRandomID-1 && !n.isResource():
		e.ids.last++
		n.id = e.ids.last
	default:
		if e.used == nil {
			e.used = map[uint32]bool{}
			for _, other := range e.nodes.list {
				e.used[other.id] = true
			}
		}
		for n.id == 0 || e.used[n.id] {
			n.id = e.ids.randomID()
		}
		e.used[n.id] = true
	}
}

// rememberAll replaces the remembered IDs with those of this encoding. A resource that has left the
// graph stays known, because a failed save or an undo may bring it back.
func (e *encoder) rememberAll() {
	e.ids.known = e.ids.known[:0]
	for _, n := range e.nodes.list {
		switch {
		case n.id == 0:
		case n.object != weakAddress{}:
			e.ids.known = append(e.ids.known, identity{n.nodeKey, n.id, n.object})
		case n.visited:
			e.ids.remember(n.nodeKey, n.at, n.id)
		}
	}
}
