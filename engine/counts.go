package engine

import (
	"cmp"
	"context"
)

// A Count is the number of machines with a given kind, schema version and phase.
type Count struct {
	Kind     uint32
	Schema   uint64 // schema version of their latest write
	Phase    string // phase after that write; OtherPhases for phases that the engine does not count separately
	Deleted  bool   // their latest write deleted them
	Machines int64
}

// Compare orders counts by kind, schema version and phase, deleted machines last.
func (c Count) Compare(o Count) int {
	deleted := 0
	switch {
	case c.Deleted && !o.Deleted:
		deleted = 1
	case !c.Deleted && o.Deleted:
		deleted = -1
	}
	return cmp.Or(cmp.Compare(c.Kind, o.Kind), cmp.Compare(c.Schema, o.Schema), cmp.Compare(c.Phase, o.Phase), deleted)
}

// OtherPhases is the Phase of a Count that combines the phases that are not counted separately. An
// engine counts at least 256 phases per schema version by name. OtherPhases is not a real phase.
const OtherPhases = "\x00"

// Versions returns the number of machines of a kind, by the schema version of their latest write.
// Deleted machines with a version above newest are not counted, because an application whose schema
// version is newest never needs to read them. The caller owns the map.
func Versions(ctx context.Context, e Engine, kind uint32, newest uint64) (map[uint64]int64, error) {
	counts, err := e.Counts(ctx)
	if err != nil {
		return nil, err
	}
	out := map[uint64]int64{}
	for i := range counts {
		if counts[i].Kind == kind && (!counts[i].Deleted || counts[i].Schema <= newest) {
			out[counts[i].Schema] += counts[i].Machines
		}
	}
	return out, nil
}
