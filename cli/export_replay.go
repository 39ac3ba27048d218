package cli

import (
	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A documentReplay applies the rules of package document to a machine's records. In the file, an
// application's event that embeds one of that package looks the same, whatever its Apply does. So
// an export omits only those snapshots that the replay reproduces.
type documentReplay struct {
	state     any  // a document; a private savepoint.Doc while unchecked is set
	unchecked bool // an event has followed the last stored state
}

// add applies a record. It ignores errors, because check detects a wrong result.
func (d *documentReplay) add(r *savepoint.AnyRecord) {
	var event savepoint.Event[savepoint.Doc]
	switch r.Name {
	case record.DocumentTransition:
		event = copyAs[document.Transition](r.Event)
	case record.DocumentUpdate:
		event = copyAs[document.Update](r.Event)
	case record.Replaced:
		*d = documentReplay{state: r.Event}
		return
	default:
		return
	}
	if !d.unchecked {
		d.state = copyAs[savepoint.Doc](d.state)
	}
	state := d.state.(savepoint.Doc)
	_ = event.Apply(&state, r.Meta)
	*d = documentReplay{state: state, unchecked: true}
}

// check reports whether the replay has reached a stored state, and continues from that state.
func (d *documentReplay) check(stored any) bool {
	replayed, err := codec.Normalize(d.state)
	*d = documentReplay{state: stored}
	return err == nil && codec.Equal(replayed, stored)
}

// copyAs returns a deep copy of as much of a document as fits a T.
func copyAs[T any](doc any) (v T) {
	if b, err := codec.Marshal(doc); err == nil {
		_ = codec.Unmarshal(b, &v)
	}
	return v
}
