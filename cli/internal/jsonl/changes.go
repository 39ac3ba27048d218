package jsonl

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// With -changes, a line may have these two fields in place of RecordedField. The changes apply to
// the state on the latest earlier line that is a recorded event or a _replaced event. That line must
// belong to the same machine, so an import holds one state at a time.
const (
	ChangesField = "recorded_changes"
	SumField     = "recorded_sum" // the codec.ContentSum of the result
)

// A ChangeEncoder describes each state of a machine by its changes from the one before. The zero
// ChangeEncoder has no state before.
type ChangeEncoder struct {
	before  any    // a document
	encoded []byte // before, once it has been needed
}

// Reset sets the state that the next changes apply to. If it is nil, the next state has no changes.
func (e *ChangeEncoder) Reset(state any) { *e = ChangeEncoder{before: state} }

// Next returns the values of ChangesField and SumField for a state, which is a document. If ok is
// false, the line needs the full state.
func (e *ChangeEncoder) Next(state any) (changes json.RawMessage, sum string, ok bool) {
	previous := *e
	e.Reset(state)
	if previous.before == nil {
		return nil, "", false
	}
	var err error
	if previous.encoded == nil {
		if previous.encoded, err = codec.Marshal(previous.before); err != nil {
			return nil, "", false
		}
	}
	encoded, n, err := encodeAndSum(state)
	if err != nil {
		return nil, "", false
	}
	e.encoded = encoded
	changes, ok = changesBetween(previous.encoded, encoded)
	return changes, strconv.FormatUint(n, 10), ok
}

func encodeAndSum(state any) (encoded []byte, sum uint64, err error) {
	if encoded, err = codec.Marshal(state); err == nil {
		sum, err = codec.ContentSum(encoded)
	}
	return encoded, sum, err
}

// A changeDecoder turns the changes in the lines of an input back into states.
type changeDecoder struct {
	machine machine
	line    int    // the latest one with a state
	state   []byte // encoded, because a document takes far more memory; nil if there is none
}

const changesHelp = "import the export unchanged; to edit, reorder or split the lines of a machine, export it without -changes"

// follow must be called for each line in order. If the line has changes, it sets StateDoc. It
// sets RecordedState if the line has a state that can be encoded.
func (d *changeDecoder) follow(l *Line) error {
	var state []byte
	var err error
	switch {
	case l.changes != nil:
		if state, err = d.apply(l); err != nil {
			return fmt.Errorf("%w: %s", err, changesHelp)
		}
	case l.HasState:
		state, _ = codec.Marshal(l.StateDoc) // Line.Encode reports the error.
	case l.Name == record.Replaced:
		state, _ = codec.Marshal(l.EventDoc)
	default:
		return nil
	}
	if l.HasState {
		l.RecordedState = state
	}
	*d = changeDecoder{machine{l.Kind, l.ID}, l.Number, state}
	return nil
}

// apply sets the state of a line that has changes, and returns it encoded.
func (d *changeDecoder) apply(l *Line) ([]byte, error) {
	name := term.Printable(l.Kind + "/" + l.ID)
	state, err := codec.Document(d.state)
	if err != nil || d.machine != (machine{l.Kind, l.ID}) {
		return nil, fmt.Errorf("%s needs the previous state of %s, whose line is missing or is followed by another machine's", ChangesField, name)
	}
	misfit := func(err error) error {
		return fmt.Errorf("%s does not fit the state of %s on line %d (%w), so a line is missing, repeated or edited", ChangesField, name, d.line, err)
	}
	for n, c := range l.changes {
		if state, err = c.apply(state, 0); err != nil {
			return nil, misfit(fmt.Errorf("change %d: %w", n+1, err))
		}
	}
	encoded, sum, err := encodeAndSum(state)
	if err != nil {
		return nil, misfit(err)
	}
	if sum != *l.stateSum {
		return nil, misfit(fmt.Errorf("the result does not match %s", SumField))
	}
	l.HasState = true
	l.StateDoc = state
	l.changes = nil
	return encoded, nil
}

// checkChanges rejects a line whose ChangesField and SumField conflict with each other or with other
// fields. The line has at least one of them, which may be null.
func (l *Line) checkChanges() error {
	switch {
	case l.changes == nil || l.stateSum == nil:
		return fmt.Errorf("the fields %q and %q are allowed only together: %s", ChangesField, SumField, changesHelp)
	case l.HasState:
		return fmt.Errorf("the fields %q and %q cannot be combined: remove one", ChangesField, RecordedField)
	case l.Name[0] == '_':
		return fmt.Errorf("field %q is not allowed on a %s event", ChangesField, l.Name)
	}
	return nil
}
