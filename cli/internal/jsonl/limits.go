package jsonl

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Limits holds the maximum stored sizes of an event and a state. At the defaults, a line may
// contain 2 million values and keys. A line with a full state may contain 4 million per state,
// which is the most that can be stored, and 8 million in all. The worst line, which has millions of
// tiny objects, then takes under 2 GB of memory.
type Limits struct{ event, state int }

// LimitsOf returns the limits that o sets, or their defaults.
func LimitsOf(o *savepoint.Options) Limits {
	l := Limits{event: 1 << 20, state: 64 << 20}
	if o.MaxEvent > 0 {
		l.event = o.MaxEvent
	}
	if o.MaxState > 0 {
		l.state = o.MaxState
	}
	return l
}

// The size limit of a line is the size limit of a stored event or state, times one of these
// factors. JSON is larger than the stored form, especially for times, short byte slices and map
// keys.
const (
	eventInJSON = 12
	stateInJSON = 2
)

// fullState matches a line that contains a full state, or changes that may be as large. It cannot
// match inside a string, where the quotes would be escaped.
var fullState = regexp.MustCompile(`"event"\s*:\s*"(` + record.Replaced + `|` + SnapshotName + `)"|"(` + RecordedField + `|` + ChangesField + `)"\s*:`)

// Longest returns the size limit of a line that starts with begin.
func (l Limits) Longest(begin []byte) int {
	if fullState.Match(begin) {
		return l.LongestState()
	}
	return eventInJSON * l.event
}

// LongestState returns the size limit of a line with a full state.
func (l Limits) LongestState() int { return max(eventInJSON*l.event, stateInJSON*l.state) }

// EventValues returns how many values and keys a line without a full state may have.
func (l Limits) EventValues() int { return 2 * l.event }

// ForeignObject parses a line of another program, which must be a JSON object. It represents values
// as [ParseForeign] does.
func (l Limits) ForeignObject(line []byte) (map[string]any, error) {
	var v any
	err := l.object(line, foreignJSON, func(r *jsonReader) (err error) {
		v, err = r.next(0)
		return err
	})
	if err != nil {
		return nil, err
	}
	return v.(map[string]any), nil
}

// appendFields parses a line of an import, and appends its fields to dst.
func (l Limits) appendFields(dst codec.Fields, line []byte) (codec.Fields, error) {
	err := l.object(line, exportJSON, func(r *jsonReader) error {
		if _, err := r.dec.ReadToken(); err != nil {
			return err
		}
		r.left--
		return r.members(0, func(name string, v any) error {
			v, err := r.resolved(v)
			dst = append(dst, codec.Field{Name: name, Value: v})
			return err
		})
	})
	return dst, err
}

// object checks that a line is a JSON object, which the function read must consume.
func (l Limits) object(line []byte, d dialect, read func(*jsonReader) error) error {
	text := bytes.TrimSpace(line)
	if text[0] != '{' {
		what := fmt.Sprintf("it begins with %.20q", text)
		if d == exportJSON {
			what += "; CSV and PGN need a mapping file (-map)"
		}
		if text[0] == '[' {
			what = `it is an array; use "jq -c .[]" to put each element on its own line`
		}
		return fmt.Errorf("not a JSON object: %s", what)
	}
	r := jsonReader{dialect: d, left: l.EventValues(), perField: l.EventValues()}
	if len(text) > l.event && fullState.Match(text[:min(len(text), 64<<10)]) {
		// The line may contain two states: its own, and the machine's initial state. Type tags that
		// are not resolved yet also count as values.
		r.perField = codec.MaxElements + 4*MaxDepth
		r.left = max(2*r.perField+l.event/4, l.state/8, r.left)
	}
	err := r.read(text, func() error { return read(&r) })
	switch {
	case err == nil, errors.Is(err, savepoint.ErrTooLarge):
		return err
	case len(text) < 3, errors.Is(err, ErrIncomplete):
		return fmt.Errorf(`%w: the input may be truncated; if an object spans several lines, use "jq -c ." to put it on one`, err)
	}
	return fmt.Errorf("not a JSON object: %w", err)
}
