package kindnote

import (
	"cmp"
	"slices"
)

// A Consent lists what a release may lack of a kind, because the operator has run the command
// rollback. Unlike an [Acceptance], it is stored in the kind's note, and can also permit a release
// to lack an event. Each release that writes to the kind stores only the part that it needs, so the
// consent ends with the first release that lacks nothing.
//
// The type also crosses the admin socket in gob encoding.
type Consent struct {
	// Version is the oldest version that may read the data of newer minor versions. It is 0 if
	// only Kind applies.
	Version uint64 `json:"version,omitempty"`

	Fields []string `json:"fields,omitempty"` // and registered types, named as in Kind.Without
	Events []string `json:"events,omitempty"`
	Phases []string `json:"phases,omitempty"`
	// AnyPhase extends Phases until the previous release has written, because a newer one without
	// Kind.Legal can lead games into further phases until then. So it also marks a pending rollback.
	AnyPhase bool `json:"any_phase,omitempty"`

	Kind bool `json:"kind,omitempty"` // the release lacks the entire kind
}

// With returns a consent that permits all that c and other do. other may be nil.
func (c Consent) With(other *Consent) *Consent {
	if other == nil {
		other = &Consent{}
	}
	both := func(a, b []string) []string { return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b)))) }
	return &Consent{Version: min(cmp.Or(c.Version, other.Version), cmp.Or(other.Version, c.Version)), Fields: both(c.Fields, other.Fields),
		Events: both(c.Events, other.Events), Phases: both(c.Phases, other.Phases), AnyPhase: c.AnyPhase || other.AnyPhase, Kind: c.Kind || other.Kind}
}

// PermitsLoss reports whether c names a field, an event or a phase.
func (c Consent) PermitsLoss() bool { return len(c.Fields)+len(c.Events)+len(c.Phases) > 0 }

// Consent returns the consent in n, or nil.
func (n *Note) Consent() *Consent { return n.writer().Consent }

// SetConsent replaces the consent in n by c, which may be nil.
func (n *Note) SetConsent(c *Consent) {
	w := n.writer()
	w.Consent, w.Uses = c, len(n.uses())
	n.storeWriter(w, c != nil || w.Shapes != nil)
}

// A Waiver applies a [Consent] to a release that is being registered, and collects the part that
// this release needs. Unless it probes, it permits only what the Consent does. It exists only in
// memory. A nil Waiver permits nothing.
type Waiver struct {
	Given  *Consent // nil permits everything, to find out which consent the release needs
	Needed Consent
}

// WaiverFor returns the Waiver that the consent in n gives to a version, or nil.
func (n *Note) WaiverFor(version uint64) *Waiver {
	if c := n.Consent(); c != nil && c.Version != 0 && c.Version <= version {
		return &Waiver{Given: c, Needed: Consent{Version: version}}
	}
	return nil
}

// Probes reports whether w permits everything.
func (w *Waiver) Probes() bool { return w != nil && w.Given == nil }

// Field reports whether the release may lack a field or a registered type. If so, it adds the name
// to w.Needed.
func (w *Waiver) Field(name string) bool {
	if w == nil {
		return false
	}
	permitted := w.Probes() || slices.Contains(w.Given.Fields, name)
	if permitted {
		w.Needed.Fields = insertSorted(w.Needed.Fields, name)
	}
	return permitted
}

// Event reports whether the release may lack an event. If so, it adds the name to w.Needed.
func (w *Waiver) Event(name string) bool {
	if w == nil {
		return false
	}
	permitted := w.Probes() || slices.Contains(w.Given.Events, name)
	if permitted {
		w.Needed.Events = insertSorted(w.Needed.Events, name)
	}
	return permitted
}

// Phase reports whether the release may lack a phase. If so, it adds the name to w.Needed.
func (w *Waiver) Phase(name string) bool {
	if w == nil {
		return false
	}
	permitted := w.Probes() || w.Given.AnyPhase || slices.Contains(w.Given.Phases, name)
	if permitted {
		w.Needed.Phases = insertSorted(w.Needed.Phases, name)
	}
	return permitted
}

// insertSorted adds a name to a sorted list that lacks it, and returns the list.
func insertSorted(names []string, name string) []string {
	i, found := slices.BinarySearch(names, name)
	if found {
		return names
	}
	return slices.Insert(names, i, name)
}

// LacksEvent reports whether Event has permitted the release to lack an event.
func (w *Waiver) LacksEvent(name string) bool {
	return w != nil && slices.Contains(w.Needed.Events, name)
}

// LacksPhase reports whether Phase has permitted the release to lack a phase.
func (w *Waiver) LacksPhase(name string) bool {
	return w != nil && slices.Contains(w.Needed.Phases, name)
}

// LacksFields reports whether Field has permitted the release to lack anything.
func (w *Waiver) LacksFields() bool { return w != nil && len(w.Needed.Fields) > 0 }

// Remaining returns the consent that stays in the note when the release writes, or nil. older means
// that the kind has had a newer version.
func (w *Waiver) Remaining(older bool) *Consent {
	if w == nil || (!older && !w.Needed.PermitsLoss()) {
		return nil
	}
	return &w.Needed
}
