package patch

// An Outline records where long runs of values end in one document. Diff finds that as it parses
// the document, and Apply then need not parse it again. The zero Outline has no runs.
type Outline struct {
	doc  *byte // the start of the document
	runs []run // by start
}

// A run is a number of consecutive values that Diff has found unchanged.
type run struct{ start, values, end int }

// minRun is the size in bytes from which a run is recorded.
const minRun = 256

// take returns the run that starts at i, and forgets those before it.
func (o *Outline) take(i int) (r run, ok bool) {
	for len(o.runs) > 0 && o.runs[0].start < i {
		o.runs = o.runs[1:]
	}
	if len(o.runs) == 0 || o.runs[0].start != i {
		return r, false
	}
	return o.runs[0], true
}
