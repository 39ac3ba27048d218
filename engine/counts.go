package engine

import (
	"cmp"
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
