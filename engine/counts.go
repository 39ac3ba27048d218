package engine

import (
	"cmp"
	"context"
)

// A Count is the number of machines with a given kind, schema version and phase.
type Count struct {
	Kind   uint32
	Schema uint64 // schema version of the latest write to each of these machines
	// Phase is the current phase of these machines. It is [OtherPhases] if this Count combines
	// several phases that the engine does not count separately.
	Phase    string
	Deleted  bool // whether these machines are marked as deleted
	Machines int64
}

// Compare orders counts by kind, schema version and phase. If those are equal, the count of deleted
// machines comes last.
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

// OtherPhases is a placeholder for Count.Phase, not a real phase. An engine must keep separate
// counts for up to 256 phases of each schema version. It may count the machines in any further
// phases together, under OtherPhases.
const OtherPhases = "\x00"

// Versions counts the machines of a kind by schema version. The result maps each version to the
// number of machines whose latest write used that version. The caller owns the map.
//
// The parameter latest is the highest version for which deleted machines are counted; it does not
// affect other machines. Pass the application's own schema version, so that deleted machines from a
// newer release do not prevent an older release from registering the kind. Pass [All] to count
// every machine.
func Versions(ctx context.Context, e Engine, kind uint32, latest uint64) (map[uint64]int64, error) {
	counts, err := e.Counts(ctx)
	if err != nil {
		return nil, err
	}
	out := map[uint64]int64{}
	for i := range counts {
		if counts[i].Kind == kind && (!counts[i].Deleted || counts[i].Schema <= latest) {
			out[counts[i].Schema] += counts[i].Machines
		}
	}
	return out, nil
}
