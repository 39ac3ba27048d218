package upcast

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// A Hop holds all migrations with the same From and To: at most one for the state, and one for each
// event.
type Hop struct {
	From, To savepoint.Version
	State    *Migration            // nil if the state does not change
	Events   map[string]*Migration // by the name in from
}

// Graph holds a kind's migrations as a directed graph, with versions as nodes and hops as
// edges.
type Graph struct {
	Hops   map[savepoint.Version][]*Hop // keyed by from, sorted by to
	Starts []savepoint.Version          // the keys of hops, in order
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

// Problem returns why the migration is invalid, or "" if it is valid.
func (m *Migration) Problem() string {
	ofState := m.Event == ""
	renames := m.Rename != ""
	renamesOrDrops := renames || m.Drop
	converts := renames || m.Up != nil
	switch {
	case m.From == savepoint.Version{} || m.To == savepoint.Version{}:
		return "From or To is missing: set both; the first version of a kind is 1.0.0"
	case m.From == m.To:
		return "From and To are equal: To must be later than From"
	case ofState && renamesOrDrops:
		return "Rename and Drop apply only to events: set Event"
	case ofState && m.Up == nil:
		return "it has no Up: set it, or remove the migration if the state does not change"
	case ofState:
		return ""
	case strings.HasPrefix(m.Event, "_") || strings.HasPrefix(m.Rename, "_"):
		return "names that begin with _ are reserved: use the name of one of your events"
	case m.Down != nil:
		return "an event migration cannot have a Down, because stored events are never changed: remove Down"
	case m.Drop && converts:
		return "a dropped event cannot have Up or Rename: remove them, or remove Drop"
	case m.Rename == m.Event:
		return "it is renamed to itself: remove Rename"
	case !m.Drop && !converts:
		return "it changes nothing: set Up, Rename or Drop"
	}
	return ""
}

// hop returns the hop between two versions, creating it if necessary.
func (m *Graph) hop(from, to savepoint.Version) *Hop {
	for _, h := range m.Hops[from] {
		if h.To == to {
			return h
		}
	}
	h := &Hop{From: from, To: to, Events: map[string]*Migration{}}
	m.Hops[from] = append(m.Hops[from], h)
	return h
}

// Check validates the graph for a kind with the given version. It calls problem for:
//   - each cycle;
//   - each hop from which no path leads to the kind's version;
//   - each event that the migrations leave with a name that the kind does not list.
//
// The function lists reports whether an event name is in Kind.Events.
func (m *Graph) Check(to savepoint.Version, lists func(event string) bool, problem func(string, ...any)) {
	for _, from := range m.Starts {
		for _, h := range m.Hops[from] {
			switch _, leads := m.Path(h.To, to); {
			case h.To.Compare(from) < 0:
				if back, circle := m.Path(h.To, from); circle {
					problem("migrations form a cycle: %s, and back through migration %s to %s: use Down for the reverse direction", formatHopVersions(back), from, h.To)
				} else {
					problem("migration %s to %s goes to an older version: use Down for the reverse direction", from, h.To)
				}
			case h.To.Compare(to) > 0:
				problem("migration %s to %s goes beyond the kind's version %s: raise Kind.Version", from, h.To, to)
			case !leads:
				problem("migration %s to %s ends at %s, and no migration continues from there to %s: add the missing migration", from, h.To, h.To, to)
			default:
				m.checkEvents(h, to, lists, problem)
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
func (m *Graph) checkEvents(h *Hop, to savepoint.Version, lists func(string) bool, problem func(string, ...any)) {
	rest, _ := m.Path(h.To, to)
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
func (m *Graph) Path(from, to savepoint.Version) (path []*Hop, ok bool) {
	type node struct {
		at       savepoint.Version
		by       *Hop // the hop that arrives at this version
		previous int
	}
	nodes := []node{{at: m.readAs(from, to), previous: -1}}
	seen := map[savepoint.Version]bool{nodes[0].at: true}
	for i := 0; i < len(nodes); i++ {
		if nodes[i].at == to {
			for j := i; nodes[j].by != nil; j = nodes[j].previous {
				path = append(path, nodes[j].by)
			}
			slices.Reverse(path)
			return path, true
		}
		for _, h := range m.Hops[nodes[i].at] {
			if at := m.readAs(h.To, to); h.To.Compare(to) <= 0 && !seen[at] {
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
// Migration.
func (m *Graph) readAs(v, to savepoint.Version) savepoint.Version {
	if v == to || len(m.Hops[v]) > 0 {
		return v
	}
	if i, _ := slices.BinarySearchFunc(m.Starts, v, savepoint.Version.Compare); i < len(m.Starts) {
		if next := m.Starts[i]; savepoint.VersionReads(next, v) && next.Compare(to) <= 0 {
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
func (m *Graph) LastStartBefore(v savepoint.Version) (last savepoint.Version, ok bool) {
	for _, start := range m.Starts {
		if start.Major == v.Major {
			last = start
			ok = start.Compare(v) < 0
		}
	}
	return last, ok
}

// Migration is converted from the type of the root package, which documents it.
type Migration struct {
	From, To savepoint.Version
	Event    string
	Up       func(savepoint.Doc) (savepoint.Doc, error)
	Down     func(savepoint.Doc) (savepoint.Doc, error)
	Rename   string
	Drop     bool
}

// String implements Migration.String of the root package.
func (m *Migration) String() string {
	if m.Event == "" {
		return fmt.Sprintf("migration %s to %s", m.From, m.To)
	}
	return fmt.Sprintf("migration %s to %s of event %q", m.From, m.To, m.Event)
}

// CallUp calls Up and converts a panic to an error.
func (m *Migration) CallUp(d savepoint.Doc) (_ savepoint.Doc, err error) {
	defer savepoint.Guard("Up", &err)
	return rejectNilDoc(m.Up(d))
}

// CallDown calls Down and converts a panic to an error.
func (m *Migration) CallDown(d savepoint.Doc) (_ savepoint.Doc, err error) {
	if m.Down == nil {
		return nil, fmt.Errorf("%w: the migration has no Down function", savepoint.ErrNoMigration)
	}
	defer savepoint.Guard("Down", &err)
	return rejectNilDoc(m.Down(d))
}

func rejectNilDoc(d savepoint.Doc, err error) (savepoint.Doc, error) {
	if err == nil && d == nil {
		err = errNilDoc
	}
	return d, err
}

var errNilDoc = errors.New("the migration returned a nil document")
