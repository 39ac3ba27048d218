package graph

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A Past tells Restore how the document to restore has come about.
type Past struct {
	// Doc is the document that the graph has last saved or loaded, and Version the argument of
	// Identities.Stored for it. Only the changes below have been made to it since.
	Doc      []byte
	Version  Version
	Assigned []Assignment
	Redacted bool
}

// An Assignment locates a value that has been assigned, by offsets in the document to restore.
// Whatever lies between Start and End has been replaced along with it.
type Assignment struct{ Start, End int }

// Restore is like Decode, but overwrites a graph that is in use, and writes only what differs. ids
// must be the Identities of the graph's latest encoding or decoding. past may be nil.
//
// The skipped fields of *root keep their values. An object that is known to be the same is updated
// in place, and keeps its skipped fields too; see match.go. Any other is replaced by a new one, and
// is left as it is. For structs that are held by value, see seats.go. After an error the graph is
// unchanged.
func (c *Codec) Restore(b []byte, root any, ids *Identities, past *Past) error {
	to, err := c.imageOf(b)
	if err != nil {
		return err
	}
	ids.mu.Lock()
	defer ids.mu.Unlock()
	if past == nil {
		return c.restore(&matcher{to: to}, c.survey(root, ids, b), nil)
	}
	now, l := c.survey(root, ids, past.Doc), ids.layoutOf(past.Version)
	if bytes.Equal(past.Doc, b) {
		return c.restore(&matcher{to: to}, now, l)
	}
	if !bytes.Equal(past.Doc, now.doc) { // The changes apply to the graph without its unsaved move.
		saved, err := c.imageOf(past.Doc)
		if err != nil {
			return c.restore(&matcher{to: to}, now, nil)
		}
		if err := c.restore(&matcher{to: saved}, now, l); err != nil {
			return err
		}
		now = c.survey(root, ids, b)
	}
	return c.restore(&matcher{to: to, assigned: outermost(past.Assigned), redacted: past.Redacted}, now, nil)
}

// outermost returns the starts of the assignments that no other one contains.
func outermost(list []Assignment) map[int]bool {
	starts, end := map[int]bool{}, 0
	for _, a := range slices.SortedFunc(slices.Values(list), func(x, y Assignment) int { return cmp.Compare(x.Start, y.Start) }) {
		if a.Start >= end {
			starts[a.Start] = true
		}
		end = max(end, a.End)
	}
	return starts
}

// A survey describes a graph in use.
type survey struct {
	root   any
	ids    *Identities
	doc    []byte // nil if the graph cannot be encoded
	layout layout
	nodes  map[liveKey]liveNode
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
	s, meta := &survey{root: root, ids: ids, nodes: map[liveKey]liveNode{}}, codec.AppendMap(nil, 0)
	if i, ok := codec.Lookup(like, 0, MetaKey); ok {
		meta = like[i:codec.Skip(like, i, 1)]
	}
	doc, sightings, err := c.encode(nil, root, meta, ids, func(n *node) {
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

// restore overwrites a graph with the document m.to. l is the layout that the graph had for that
// document, or nil.
func (c *Codec) restore(m *matcher, now *survey, l *layout) error {
	ids, u := now.ids, &update{resources: map[uint32]identity{}, vouched: map[seatAt]bool{}, unconverted: map[address]bool{},
		syncMaps: map[address]map[any]any{}}
	for _, i := range ids.known {
		if !i.object.strong().isNil() {
			u.resources[i.id] = i
		}
	}
	if now.doc != nil {
		m.from, _ = c.imageOf(now.doc) // Without it, only resources are recognized.
	}
	if m.from != nil {
		u.choose(m, now, l)
	}
	ids.known = nil
	d := &decoder{Codec: c, b: m.to.b, update: u, lists: true}
	err := d.decode(now.root, ids)
	for _, i := range u.resources { // A later Restore may bring back the resources that were not reused.
		ids.known = append(ids.known, i)
	}
	if c.seats && err == nil {
		var sightings []sighting
		if _, sightings, err = c.encode(nil, now.root, nil, ids, nil); err == nil {
			c.vacateSeats(ids, sightings, u.vouched)
			c.rememberSeats(ids, sightings)
		}
	}
	ids.layout = d.layout()
	return err
}

// choose runs m, and turns its matches into u.placements.
func (u *update) choose(m *matcher, now *survey, l *layout) {
	live, byAddress := map[*object]liveNode{}, map[liveKey]*object{}
	for o, start := range m.from.locate(&now.layout) {
		if key := liveKeyOf(o.nodeKey, start); !o.isConverted() && !now.nodes[key].at.isNil() {
			live[o], byAddress[key] = now.nodes[key], o
		}
	}
	origins := map[*object]*object{}
	if m.rewinding = l != nil; m.rewinding {
		for o, start := range m.to.locate(l) {
			origins[o] = byAddress[liveKeyOf(o.nodeKey, start)]
		}
	}
	m.run(origins)

	// A slice that grows, or a resource that returns, may overlap another object.
	type extent struct {
		nodeKey
		*placement // nil if it is kept in any case
	}
	extents := []extent{{nodeKey{addressOf(reflect.ValueOf(now.root)).number(), m.to.Codec.root, pointerNode}, nil}}
	for id, o := range m.to.objects {
		if r, ok := u.resources[id]; ok && r.plan == o.plan {
			extents = append(extents, extent{r.nodeKey, nil})
		}
	}
	u.placements, u.same = map[spot]*placement{}, m.same
	for _, o := range m.to.filled {
		mt := m.matches[o]
		if mt == nil || !mt.visited || o.hasLastingID() || live[mt.partner].at.isNil() {
			continue
		}
		n := live[mt.partner]
		p := &placement{old: n.at, keep: mt.keep && (o.len < 0 || 0 < o.len && o.len <= n.cap), sources: mt.sources}
		if u.placements[spotOf(o.nodeKey, o.offset)] = p; p.keep && o.hasMemory() {
			extents = append(extents, extent{nodeKey{n.at.number(), o.plan, o.len}, p})
		}
	}
	slices.SortStableFunc(extents, func(x, y extent) int { return cmp.Compare(x.start, y.start) })
	previous := extents[0]
	for _, e := range extents[1:] {
		switch {
		case e.start >= previous.end():
			previous = e
		case previous.placement != nil:
			previous.keep, previous = false, e
		case e.placement != nil:
			e.keep = false
		}
	}
}
