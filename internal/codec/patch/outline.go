package patch

import "github.com/liap-tui/savepoint/internal/threshold"

// An Outline records where the long runs of unchanged values in one document start and end. Diff
// finds these runs while it parses the document, so that Apply can copy them without parsing them
// again. The zero Outline has no runs.
type Outline struct {
	doc  *byte // the start of the document
	runs []run // sorted by start
}

// A run is a sequence of consecutive values that Diff has found unchanged. start and end are byte
// offsets in the old document, and values is the number of values.
type run struct{ start, values, end int }

// minRun is the minimum size in bytes of a run that an Outline records.
var minRun = threshold.New("patch.minRun", 256, 4)

// take returns the run that starts at offset i, if there is one. It removes all earlier runs from
// o.
func (o *Outline) take(i int) (r run, ok bool) {
	for len(o.runs) > 0 && o.runs[0].start < i {
		o.runs = o.runs[1:]
	}
	if len(o.runs) == 0 || o.runs[0].start != i {
		return r, false
	}
	return o.runs[0], true
}
