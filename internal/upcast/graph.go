package upcast

import (
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A Hop holds all migrations with the same From and To: at most one for the state, and one for each
// event.
type Hop struct {
	From, To savepoint.Version
	State    *Migration            // nil if the state does not change
	Events   map[string]*Migration // by the name in version From
}

// Graph holds a kind's migrations as a directed graph, with versions as nodes and hops as
// edges.
type Graph struct {
	Hops   map[savepoint.Version][]*Hop // keyed by From, sorted by To
	Starts []savepoint.Version          // the keys of Hops, in order
}

// NewGraph groups a list of migrations into hops. It calls problem for each invalid
// migration.
func NewGraph(list []Migration, problem func(string, ...any)) *Graph {
	g := &Graph{Hops: map[savepoint.Version][]*Hop{}}
	list = slices.Clone(list) // The caller may modify its slice.
	for i := range list {
		m := &list[i]
		if p := m.Problem(); p != "" {
			problem("%s: %s", m, p)
			continue
		}
		h := g.hop(m.From, m.To)
		secondForState := m.Event == "" && h.State != nil
		secondForEvent := h.Events[m.Event] != nil
		switch {
		case secondForState || secondForEvent:
			problem("%s is listed twice: remove one, or combine them", m)
		case m.Event == "":
			h.State = m
		default:
			h.Events[m.Event] = m
		}
	}
	for _, hops := range g.Hops {
		slices.SortFunc(hops, func(a, b *Hop) int { return a.To.Compare(b.To) })
	}
	g.Starts = slices.SortedFunc(maps.Keys(g.Hops), savepoint.Version.Compare)
	return g
}

// hop returns the hop between two versions, creating it if necessary.
func (g *Graph) hop(from, to savepoint.Version) *Hop {
	for _, h := range g.Hops[from] {
		if h.To == to {
			return h
		}
	}
	h := &Hop{From: from, To: to, Events: map[string]*Migration{}}
	g.Hops[from] = append(g.Hops[from], h)
	return h
}

// Check validates the graph for a kind with the given version. It calls problem for:
//   - each cycle;
//   - each hop from which no path leads to the kind's version;
//   - each event that the migrations leave with a name that the kind does not list.
//
// The function lists reports whether an event name is in Kind.Events.
func (g *Graph) Check(to savepoint.Version, lists func(event string) bool, problem func(string, ...any)) {
	for _, from := range g.Starts {
		for _, h := range g.Hops[from] {
			switch _, leads := g.Path(h.To, to); {
			case h.To.Compare(from) < 0:
				if back, circle := g.Path(h.To, from); circle {
					problem("migrations form a cycle: %s, and back through migration %s to %s: use Down for the reverse direction", formatHopVersions(back), from, h.To)
				} else {
					problem("migration %s to %s goes to an older version: use Down for the reverse direction", from, h.To)
				}
			case h.To.Compare(to) > 0:
				problem("migration %s to %s goes beyond the kind's version %s: raise Kind.Version", from, h.To, to)
			case !leads:
				problem("migration %s to %s ends at %s, and no migration continues from there to %s: add the missing migration", from, h.To, h.To, to)
			default:
				g.checkEvents(h, to, lists, problem)
			}
		}
	}
}

// formatHopVersions formats the versions along a path.
func formatHopVersions(path []*Hop) string {
	if len(path) == 0 {
		return "no migrations"
	}
	s := path[0].From.String()
	for _, h := range path {
		s += " to " + h.To.String()
	}
	return s
}

// checkEvents follows each event that h migrates through all further hops, up to the given version.
// It calls problem if the kind does not list the event's final name.
func (g *Graph) checkEvents(h *Hop, to savepoint.Version, lists func(string) bool, problem func(string, ...any)) {
	rest, _ := g.Path(h.To, to)
	for _, name := range slices.Sorted(maps.Keys(h.Events)) {
		last := Renamed(append([]*Hop{h}, rest...), name)
		if last != "" && !lists(last) {
			problem("%s: in version %s the event is named %q, which the kind does not list: add it to Kind.Events, or rename or drop it", h.Events[name], to, last)
		}
	}
}

// Renamed returns the name of an event after the hops of a path, or "" if one of them drops it.
func Renamed(path []*Hop, name string) string {
	for _, h := range path {
		m := h.Events[name]
		switch {
		case m == nil:
		case m.Drop:
			return ""
		case m.Rename != "":
			name = m.Rename
		}
	}
	return name
}

// Path returns the shortest sequence of hops from one version to another, and reports whether there
// is one. The path is empty if data of version from needs no migration. Among equally short paths,
// it picks the one through the oldest versions.
func (g *Graph) Path(from, to savepoint.Version) (path []*Hop, ok bool) {
	type node struct {
		at       savepoint.Version
		by       *Hop // the hop that arrives at this version
		previous int
	}
	nodes := []node{{at: g.readAs(from, to), previous: -1}}
	seen := map[savepoint.Version]bool{nodes[0].at: true}
	for i := 0; i < len(nodes); i++ {
		if nodes[i].at == to {
			for j := i; nodes[j].by != nil; j = nodes[j].previous {
				path = append(path, nodes[j].by)
			}
			slices.Reverse(path)
			return path, true
		}
		for _, h := range g.Hops[nodes[i].at] {
			if at := g.readAs(h.To, to); h.To.Compare(to) <= 0 && !seen[at] {
				seen[at] = true
				nodes = append(nodes, node{at, h, i})
			}
		}
	}
	return nil, false
}

// readAs returns the version at which the path of migrations starts for data stored by version v.
// The argument to is the target version. The result is v if a migration starts at v. Otherwise it
// may be a later version with the same major number, which can read the data unchanged; see
// the root package's Migration.
func (g *Graph) readAs(v, to savepoint.Version) savepoint.Version {
	if v == to || len(g.Hops[v]) > 0 {
		return v
	}
	if i, _ := slices.BinarySearchFunc(g.Starts, v, savepoint.Version.Compare); i < len(g.Starts) {
		if next := g.Starts[i]; savepoint.VersionReads(next, v) && next.Compare(to) <= 0 {
			return next
		}
	}
	if savepoint.VersionReads(to, v) {
		return to
	}
	return v
}

// LastStartBefore returns the last version of v's major version at which a migration starts, if
// that is older than v.
func (g *Graph) LastStartBefore(v savepoint.Version) (last savepoint.Version, ok bool) {
	for _, start := range g.Starts {
		if start.Major == v.Major {
			last = start
			ok = start.Compare(v) < 0
		}
	}
	return last, ok
}
