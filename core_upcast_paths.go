package savepoint

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// A hop holds all migrations with the same From and To: at most one for the state, and one for each
// event.
type hop struct {
	from, to Version
	state    *Migration            // nil if the state does not change
	events   map[string]*Migration // by the name in from
}

// migrations holds a kind's migrations as a directed graph, with versions as nodes and hops as
// edges.
type migrations struct {
	hops   map[Version][]*hop // keyed by from, sorted by to
	starts []Version          // the keys of hops, in order
}

// collectMigrations groups a list of migrations into hops. It calls problem for each invalid
// migration.
func collectMigrations(list []Migration, problem func(string, ...any)) *migrations {
	g := &migrations{hops: map[Version][]*hop{}}
	list = slices.Clone(list) // The caller may modify its slice.
	for i := range list {
		m := &list[i]
		if p := m.problem(); p != "" {
			problem("%s: %s", m, p)
			continue
		}
		h := g.hop(m.From, m.To)
		secondForState := m.Event == "" && h.state != nil
		secondForEvent := h.events[m.Event] != nil
		switch {
		case secondForState || secondForEvent:
			problem("%s is listed twice: remove one, or combine them", m)
		case m.Event == "":
			h.state = m
		default:
			h.events[m.Event] = m
		}
	}
	for _, hops := range g.hops {
		slices.SortFunc(hops, func(a, b *hop) int { return a.to.Compare(b.to) })
	}
	g.starts = slices.SortedFunc(maps.Keys(g.hops), Version.Compare)
	return g
}

// problem returns why the migration is invalid, or "" if it is valid.
func (m *Migration) problem() string {
	ofState := m.Event == ""
	renames := m.Rename != ""
	renamesOrDrops := renames || m.Drop
	converts := renames || m.Up != nil
	switch {
	case m.From == Version{} || m.To == Version{}:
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
func (m *migrations) hop(from, to Version) *hop {
	for _, h := range m.hops[from] {
		if h.to == to {
			return h
		}
	}
	h := &hop{from: from, to: to, events: map[string]*Migration{}}
	m.hops[from] = append(m.hops[from], h)
	return h
}

// check validates the graph for a kind with the given version. It calls problem for:
//   - each cycle;
//   - each hop from which no path leads to the kind's version;
//   - each event that the migrations leave with a name that the kind does not list.
//
// The function lists reports whether an event name is in Kind.Events.
func (m *migrations) check(to Version, lists func(event string) bool, problem func(string, ...any)) {
	for _, from := range m.starts {
		for _, h := range m.hops[from] {
			switch _, leads := m.path(h.to, to); {
			case h.to.Compare(from) < 0:
				if back, circle := m.path(h.to, from); circle {
					problem("migrations form a cycle: %s, and back through migration %s to %s: use Down for the reverse direction", formatHopVersions(back), from, h.to)
				} else {
					problem("migration %s to %s goes to an older version: use Down for the reverse direction", from, h.to)
				}
			case h.to.Compare(to) > 0:
				problem("migration %s to %s goes beyond the kind's version %s: raise Kind.Version", from, h.to, to)
			case !leads:
				problem("migration %s to %s ends at %s, and no migration continues from there to %s: add the missing migration", from, h.to, h.to, to)
			default:
				m.checkEvents(h, to, lists, problem)
			}
		}
	}
}

// formatHopVersions formats the versions along a path.
func formatHopVersions(path []*hop) string {
	if len(path) == 0 {
		return "no migrations"
	}
	s := path[0].from.String()
	for _, h := range path {
		s += " to " + h.to.String()
	}
	return s
}

// checkEvents follows each event that h migrates through all further hops, up to the given version.
// It calls problem if the kind does not list the event's final name.
func (m *migrations) checkEvents(h *hop, to Version, lists func(string) bool, problem func(string, ...any)) {
	rest, _ := m.path(h.to, to)
	for _, name := range slices.Sorted(maps.Keys(h.events)) {
		last := renamed(append([]*hop{h}, rest...), name)
		if last != "" && !lists(last) {
			problem("%s: in version %s the event is named %q, which the kind does not list: add it to Kind.Events, or rename or drop it", h.events[name], to, last)
		}
	}
}

// renamed returns the name of an event after the hops of a path, or "" if one of them drops it.
func renamed(path []*hop, name string) string {
	for _, h := range path {
		m := h.events[name]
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

// path returns the shortest sequence of hops from one version to another, and reports whether there
// is one. The path is empty if data of version from needs no migration. Among equally short paths,
// it picks the one through the oldest versions.
func (m *migrations) path(from, to Version) (path []*hop, ok bool) {
	type node struct {
		at       Version
		by       *hop // the hop that arrives at this version
		previous int
	}
	nodes := []node{{at: m.readAs(from, to), previous: -1}}
	seen := map[Version]bool{nodes[0].at: true}
	for i := 0; i < len(nodes); i++ {
		if nodes[i].at == to {
			for j := i; nodes[j].by != nil; j = nodes[j].previous {
				path = append(path, nodes[j].by)
			}
			slices.Reverse(path)
			return path, true
		}
		for _, h := range m.hops[nodes[i].at] {
			if at := m.readAs(h.to, to); h.to.Compare(to) <= 0 && !seen[at] {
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
func (m *migrations) readAs(v, to Version) Version {
	if v == to || len(m.hops[v]) > 0 {
		return v
	}
	if i, _ := slices.BinarySearchFunc(m.starts, v, Version.Compare); i < len(m.starts) {
		if next := m.starts[i]; next.reads(v) && next.Compare(to) <= 0 {
			return next
		}
	}
	if to.reads(v) {
		return to
	}
	return v
}

// lastStartBefore returns the last version of v's major version at which a migration starts, if
// that is older than v.
func (m *migrations) lastStartBefore(v Version) (last Version, ok bool) {
	for _, start := range m.starts {
		if start.Major == v.Major {
			last = start
			ok = start.Compare(v) < 0
		}
	}
	return last, ok
}

// readsAs returns the version whose form the data of v gets before it is migrated. That is v,
// unless v was rolled back and the next major version is migrated from an older one. The release of
// that older version has read the data as its own, without the fields that it lacks.
func (k *kind) readsAs(v Version) Version {
	if k.rollbackTime == 0 || k.patched != nil || v.Major >= k.version.Major {
		return v
	}
	if last, ok := k.migrations.lastStartBefore(v); ok {
		return last
	}
	return v
}

// path returns the hops from the given version to the kind's version. Any error matches ErrNewer or
// ErrNoMigration.
func (k *kind) path(from Version) ([]*hop, error) {
	switch c := cmp.Compare(from.pack(), k.packed); {
	case c == 0:
		return nil, nil
	case k.untyped(): // Without its Go types, a kind shows the data of other versions as stored.
		return []*hop{{from: from, to: k.version, state: &Migration{From: from, To: k.version}}}, nil
	case c > 0 && from.Major == k.version.Major && k.fields.Accept: // The newer version only adds fields.
		return nil, nil
	case c > 0 && from.Major == k.version.Major:
		return nil, fmt.Errorf("%w: the data has version %s, but the application has %s: run the newer release, or accept the loss of any added fields with %s=true", ErrNewer, from, k.version, kindnote.AcceptVariable)
	case c > 0:
		return nil, fmt.Errorf("%w: the data has version %s, but the application has %s: only the newer release can read it", ErrNewer, from, k.version)
	}
	path, ok := k.migrations.path(k.readsAs(from), k.version)
	if !ok {
		return nil, fmt.Errorf("%w: kind %q from version %s to %s: list the migrations between them in Kind.Migrations", ErrNoMigration, k.name, from, k.version)
	}
	return path, nil
}

// upcasts reports whether data written by the given version goes through migrations.
func (k *kind) upcasts(version uint64) bool {
	if version == k.packed {
		return false
	}
	if len(k.migrations.starts) == 0 && !k.untyped() {
		return false
	}
	path, err := k.path(unpackVersion(version))
	return err == nil && len(path) > 0
}

// takes reports whether the kind can handle an event stored by the given version: after migrations,
// the event is either listed in the kind or dropped.
func (k *kind) takes(version uint64, event string) bool {
	path, err := k.path(unpackVersion(version))
	if err != nil {
		return errors.Is(err, ErrNewer) // The machine was rolled back; the newer release can read its history.
	}
	last := renamed(path, event)
	return last == "" || k.types[last] != nil
}

// outgrown reports whether the kind can still handle all stored records of an event that it no
// longer lists. last is the last version that had the event. Migrations must rename or drop the
// event, for last and for every earlier version.
func (k *kind) outgrown(event string, last uint64) bool {
	for _, v := range k.migrations.starts {
		if v.pack() < last && !k.takes(v.pack(), event) {
			return false
		}
	}
	return k.takes(last, event)
}
