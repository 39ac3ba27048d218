package record

import "github.com/liap-tui/savepoint/internal/storage/wire"

// An Outcome lets a rehearsal check the records before a snapshot with the tag TagNondeterministic.
// It is zero in other snapshots, and in those that an import or an earlier release has stored.
type Outcome struct {
	Events []string // the kind's events that were known to be nondeterministic; never empty
	Before StateSum // of the state before the snapshot's record, if that is one of Events; or zero
}

func (o *Outcome) appendField(list fieldList) fieldList {
	if len(o.Events) == 0 {
		return list
	}
	return list.add(fieldOutcome, o.Before.append(appendStrings(nil, o.Events)))
}

func parseOutcome(value []byte) Outcome {
	r := wire.Reader{B: value}
	o := Outcome{Events: r.Strings(), Before: readStateSum(&r)}
	if r.Bad || len(o.Events) == 0 {
		return Outcome{}
	}
	return o
}
