// Package mapping converts the logs of other programs into lines for import. A log consists of JSON
// lines, CSV or PGN. [ReadFile] reads a mapping file, and a [Mapper] applies it to a log.
//
// A template is a string in a mapping with field names in braces, such as "{payload.phase}". A row
// is a line of the log while the mapping is applied to it.
package mapping

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/pgn"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/text/jsonerr"
	"github.com/liap-tui/savepoint/internal/text/textfile"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// A Mapping is the content of a mapping file, which specifies how the lines of another program
// become records. docs/IMPORTING.md describes its fields.
type Mapping struct {
	Form   string // the input format; "" to detect JSON lines or CSV
	Kind   string
	ID     string
	Seq    string // "" to count the lines of each machine
	Time   string
	Actor  string
	Events []mappedEvent

	Optional      []string
	Types         map[string]string
	Decimal       string
	Null          []string
	TimeFormat    string `json:"time_format"`
	TimeTolerance string `json:"time_tolerance"`

	names      []string        // the fields that the mapping uses, sorted
	containers map[string]bool // true for "a" if the mapping uses "a.b"
	tolerance  *time.Duration
}

// A mappedEvent is an entry in the "events" list of a mapping. It turns the lines that match If
// into one type of event. For each line, the first matching entry is used.
type mappedEvent struct {
	If    map[string]documentValue // required values by field name; "*" matches any value
	Event string                   // "" to skip the line
	Actor string                   // overrides the mapping's
	Data  documentValue

	conditions []string // the keys of If, the least deeply nested first
}

// maxMapping is the size limit of a mapping file.
const maxMapping = 1 << 20

// A documentValue is any JSON value in a mapping file, decoded as a document.
type documentValue struct{ any }

// UnmarshalJSON implements json.Unmarshaler.
func (v *documentValue) UnmarshalJSON(text []byte) (err error) {
	v.any, err = jsonl.ParseDocument(text)
	return err
}

// ReadFile reads and validates a mapping file.
func ReadFile(path string) (*Mapping, error) {
	file, err := textfile.ReadFile(path, maxMapping)
	if err != nil {
		return nil, fmt.Errorf("mapping file: %w", err)
	}
	m := Mapping{Null: []string{"", "NULL", `\N`}}
	text, err := textfile.DecodeJSON(file)
	if err == nil {
		err = m.decode(text)
	}
	if err == nil {
		err = m.prepare()
	}
	if err != nil {
		return nil, fmt.Errorf("mapping file %s: %w", path, err)
	}
	return &m, nil
}

// decode sets the exported fields of m from the text of a mapping file.
func (m *Mapping) decode(text []byte) error {
	// The offset of a type error does not count leading white space.
	value := bytes.TrimLeft(text, jsonerr.Space)
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if err := d.Decode(m); err != nil {
		return mappingError(text, len(text)-len(value), err)
	}
	if rest := bytes.TrimSpace(value[d.InputOffset():]); len(rest) > 0 {
		return fmt.Errorf("line %d: unexpected text after the last }", jsonerr.Line(text))
	}
	return nil
}

// mappingError adds the line number to an error from decoding text[start:], and rewords it without
// Go type names.
func mappingError(text []byte, start int, err error) error {
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: invalid JSON: %w", jsonerr.Line(text), err)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		line := lineOf(text, start+int(e.Offset)-1)
		return fmt.Errorf("line %d: %s has the wrong type (%s)", line, mistypedField(e), e.Value)
	}
	// This error has no type of its own. If its text changes, only the line number is lost.
	if _, field, ok := strings.Cut(err.Error(), "json: unknown field "); ok {
		where := regexp.MustCompile(regexp.QuoteMeta(field) + `\s*:`).FindIndex(text)
		if where != nil {
			return fmt.Errorf("line %d: unknown field %s", lineOf(text, where[0]), field)
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return jsonl.ErrIncomplete
	}
	return err
}

// mistypedField returns the name of the field that e is about, such as "events.actor". It omits the
// list indexes and map keys in e.Field.
func mistypedField(e *json.UnmarshalTypeError) string {
	field, inner, _ := strings.Cut(strings.ToLower(e.Field), ".")
	inner = strings.TrimLeft(inner, "0123456789.")
	if field == "events" && inner != "" {
		return field + "." + inner
	}
	return cmp.Or(field, "the mapping")
}

func lineOf(text []byte, at int) int {
	return 1 + bytes.Count(text[:min(max(at, 0), len(text))], []byte("\n"))
}

// prepare validates the mapping and sets its unexported fields.
func (m *Mapping) prepare() error {
	err := cmp.Or(
		oneOf("form", m.Form, "json", "csv", "pgn"),
		oneOf("decimal", m.Decimal, ".", ","),
		oneOf("time_format", m.TimeFormat, timeparse.Formats...),
	)
	if err != nil {
		return err
	}
	if m.Kind == "" || m.ID == "" || len(m.Events) == 0 {
		return errors.New("kind, id and events are required")
	}
	if m.TimeTolerance != "" {
		tolerance, err := timeparse.Duration(m.TimeTolerance)
		if err != nil {
			return fmt.Errorf("time_tolerance: %w", err)
		}
		m.tolerance = &tolerance
	}
	for n := range m.Events {
		// Test the conditions on top-level fields first. A line that fails such a condition may
		// have a payload that is not JSON, so a nested field could not be looked up.
		m.Events[n].conditions = slices.SortedFunc(maps.Keys(m.Events[n].If), func(a, b string) int {
			return cmp.Or(strings.Count(a, ".")-strings.Count(b, "."), strings.Compare(a, b))
		})
	}
	m.names, m.containers = m.fieldNames(), map[string]bool{}
	for _, name := range m.names {
		if strings.Count(name, ".") > jsonl.MaxDepth {
			return fmt.Errorf("the field {%s} is nested deeper than %d levels", term.Shorten(name, 40), jsonl.MaxDepth)
		}
		for path := range prefixes(name) {
			m.containers[path] = m.containers[path] || path != name
		}
	}
	return m.checkFieldLists()
}

// checkFieldLists checks that "optional" and "types" list only fields that the mapping uses,
// because a mistyped name would otherwise be ignored silently. It also validates the type names.
func (m *Mapping) checkFieldLists() error {
	for _, name := range slices.Concat(m.Optional, slices.Sorted(maps.Keys(m.Types))) {
		_, used := m.containers[name]
		// An optional field may also be a member of an object that the mapping uses as a whole.
		if dot := strings.LastIndex(name, "."); dot > 0 && m.Types[name] == "" {
			used = used || slices.Contains(m.names, name[:dot])
		}
		if !used {
			return fmt.Errorf(`"optional" or "types" lists %q, which the mapping does not use: check the name, and write it without braces`, name)
		}
		if err := oneOf("the type of "+name, m.Types[name], "text", "number", "boolean", "json", "any"); err != nil {
			return err
		}
	}
	return nil
}

// oneOf returns an error if a setting is neither empty nor one of the allowed values.
func oneOf(setting, value string, allowed ...string) error {
	if value == "" || slices.Contains(allowed, value) {
		return nil
	}
	return fmt.Errorf(`%s is %q: use one of "%s"`, setting, value, strings.Join(allowed, `", "`))
}

// isOptional reports whether a line may lack the named field without causing an error or a warning.
func (m *Mapping) isOptional(name string) bool {
	for path := range prefixes(name) {
		if slices.Contains(m.Optional, path) {
			return true
		}
	}
	return m.Form == "pgn" && slices.Contains(pgn.Fields, name)
}

// fieldNames returns the sorted names of the fields that the mapping uses.
func (m *Mapping) fieldNames() (names []string) {
	values := []any{m.ID, m.Seq, m.Time, m.Actor}
	for _, e := range m.Events {
		names, values = slices.AppendSeq(names, maps.Keys(e.If)), append(values, e.Actor, e.Data.any)
	}
	for i := 0; i < len(values); i++ {
		switch v := values[i].(type) {
		case string:
			for _, name := range fieldInText.FindAllString(v, -1) {
				names = append(names, name[1:len(name)-1])
			}
		case map[string]any:
			values = slices.AppendSeq(values, maps.Values(v))
		case []any:
			values = append(values, v...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
