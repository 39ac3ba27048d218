package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/pgn"
	"github.com/liap-tui/savepoint/internal/textfile"
)

// mapping says which records the lines of another program become. It is the content of a mapping file; examples/import/README.md describes it.
//
// A text in it may have names of fields in braces, such as {payload.phase}. A text that is nothing but one name becomes the value of the field,
// whatever its type is.
type mapping struct {
	Form   string // "json", which is also "", or "pgn"
	Kind   string
	ID     string
	Seq    string // "" = the lines of a machine are numbered
	Time   string
	Actor  string
	Events []mappedEvent

	unseen []string // names of fields in it that no line has had so far
}

// mappedEvent is what lines of one sort become. The first one whose If matches is taken.
type mappedEvent struct {
	If    map[string]documentValue // names of fields, and the values that they have to have; "*" is any value
	Event string                   // "" = these lines are left out
	Actor string                   // instead of that of the mapping
	Data  documentValue            // fields that the line does not have are left out
}

// documentValue is a value of a mapping file.
type documentValue struct{ any }

// UnmarshalJSON implements json.Unmarshaler.
func (v *documentValue) UnmarshalJSON(text []byte) (err error) {
	v.any, err = parseDocument(text)
	return err
}

func readMapping(path string) (*mapping, error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var m mapping
	text, err := textfile.UTF8(file)
	if err == nil {
		err = textfile.Valid(text)
	}
	if err == nil {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		if err = d.Decode(&m); err != nil {
			err = mappingError(text, err)
		} else if rest := bytes.TrimSpace(text[d.InputOffset():]); len(rest) > 0 {
			err = fmt.Errorf("line %d: something follows the last }: remove it", lineOf(text, len(text)-len(rest)))
		} else {
			m.unseen = m.names()
			err = m.check()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("mapping file %s: %w", path, err)
	}
	return &m, nil
}

// mappingError adds to an error of encoding/json in which line it is, and says it without the names of Go.
func mappingError(text []byte, err error) error {
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: it is no JSON: %w", lineOf(text, int(e.Offset)-1), err)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("line %d: %s is a %s, and has to be another value", lineOf(text, int(e.Offset)-1), strings.ToLower(e.Field), e.Value)
	}
	if _, field, ok := strings.Cut(err.Error(), "json: unknown field "); ok {
		where := regexp.MustCompile(regexp.QuoteMeta(field) + `\s*:`).FindIndex(text)
		if where != nil {
			return fmt.Errorf("line %d: unknown field %s", lineOf(text, where[0]), field)
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errIncomplete
	}
	return err
}

func lineOf(text []byte, at int) int {
	return 1 + bytes.Count(text[:min(max(at, 0), len(text))], []byte("\n"))
}

// check looks for what is missing.
func (m *mapping) check() error {
	switch {
	case m.Form != "" && m.Form != "json" && m.Form != "pgn":
		return fmt.Errorf(`form is %q: use "json" or "pgn"`, m.Form)
	case m.Kind == "" || m.ID == "" || len(m.Events) == 0:
		return errors.New("it needs kind, id and events")
	}
	return nil
}

// names returns the names of the fields that the mapping uses, in order, without those that games in PGN are known to have at times.
func (m *mapping) names() (names []string) {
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
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return m.Form == "pgn" && slices.Contains(pgn.Fields, name) })
}

// noteUnseen names the fields that no line has had: they may be mistyped.
func (m *mapping) noteUnseen(c *call) {
	if len(m.unseen) == 0 {
		return
	}
	help := ""
	if m.Form == "pgn" {
		help = "; a game has " + strings.Join(pgn.Fields, ", ") + ", and a tag is {tags.White}"
	}
	c.note("the mapping file names fields that no line had: {%s}%s", strings.Join(m.unseen, "}, {"), help)
}

// lines returns the records that the lines of a file become.
func (m *mapping) lines(in io.Reader, limits lineLimits) iter.Seq2[*importedLine, error] {
	objects := jsonObjects(in, limits)
	if m.Form == "pgn" {
		objects = pgnObjects(in)
	}
	return func(yield func(*importedLine, error) bool) {
		for o, err := range objects {
			l := &importedLine{}
			if err == nil {
				m.unseen = slices.DeleteFunc(m.unseen, func(name string) bool { return field(o.fields, name) != nil })
				l, err = m.line(o.fields)
			}
			l.number, l.mapped = o.number, true
			if !yield(l, err) {
				return
			}
		}
	}
}

// object is what a mapping gets for a line.
type object struct {
	number int // of the line
	fields map[string]any
}

func jsonObjects(in io.Reader, limits lineLimits) iter.Seq2[object, error] {
	return func(yield func(object, error) bool) {
		for text, err := range textfile.Lines(in, limits.longest) {
			o := object{number: text.Number}
			if err == nil {
				o.fields, err = limits.object(text.Text)
			}
			if !yield(o, err) {
				return
			}
		}
	}
}

// line returns the record of a line.
func (m *mapping) line(fields map[string]any) (*importedLine, error) {
	l := &importedLine{kind: m.Kind}
	for n := range m.Events {
		e := &m.Events[n]
		if !e.matches(fields) {
			continue
		}
		if e.Event == "" {
			return l, nil
		}
		l.Name, l.event = e.Event, filled(e.Data.any, fields)
		l.Actor = fillText(m.Actor, fields)
		if e.Actor != "" {
			l.Actor = fillText(e.Actor, fields)
		}
		return l, m.name(l, fields)
	}
	return l, errors.New("no event of the mapping file is for it: add one, without \"event\" if such lines are to be left out")
}

// name sets which record of which machine a line is, and when it was made.
func (m *mapping) name(l *importedLine, fields map[string]any) (err error) {
	if l.id = fillText(m.ID, fields); l.id == "" && m.Form == "pgn" {
		return fmt.Errorf(`the game that begins here has nothing for the id %s: give it a head with a tag such as [White "Ann"], which a mapping calls {tags.White}, or remove it if it is text after the end of a game`, m.ID)
	} else if l.id == "" {
		return fmt.Errorf("it has nothing for the id %s", m.ID)
	}
	if m.Seq != "" {
		if l.Seq, err = strconv.ParseUint(fillText(m.Seq, fields), 10, 62); err != nil || l.Seq == 0 {
			return fmt.Errorf("seq %s is no number of a record", m.Seq)
		}
	}
	t, err := timeIn(filled(m.Time, fields))
	l.Time, l.timed = t.UnixMicro(), !t.IsZero()
	return err
}

func (e *mappedEvent) matches(fields map[string]any) bool {
	for name, want := range e.If {
		if have := field(fields, name); have == nil || want.any != "*" && fmt.Sprint(have) != fmt.Sprint(want.any) {
			return false
		}
	}
	return true
}

// field returns the value of a field, nil if there is none. A name with points leads through objects and arrays.
func field(v any, name string) any {
	for part := range strings.SplitSeq(name, ".") {
		switch in := v.(type) {
		case map[string]any:
			v = in[part]
		case []any:
			n, err := strconv.Atoi(part)
			if err != nil || n < 0 || n >= len(in) {
				return nil
			}
			v = in[n]
		default:
			return nil
		}
	}
	return v
}

var fieldInText = regexp.MustCompile(`\{[^{}]+\}`)

// filled returns a copy of a value of the mapping, with the values of the fields that it names. A text is nil if one of
// them is not there, and an object if nothing is left of it.
func filled(v any, fields map[string]any) any {
	switch v := v.(type) {
	case string:
		if fieldInText.FindString(v) == v && v != "" {
			return field(fields, v[1:len(v)-1])
		}
		missing := false
		text := fieldInText.ReplaceAllStringFunc(v, func(name string) string {
			value := field(fields, name[1:len(name)-1])
			missing = missing || value == nil
			return fmt.Sprint(value)
		})
		if missing {
			return nil
		}
		return text
	case map[string]any:
		doc := make(map[string]any, len(v))
		for name, e := range v {
			if e = filled(e, fields); e != nil {
				doc[name] = e
			}
		}
		if len(doc) == 0 && len(v) > 0 {
			return nil
		}
		return doc
	case []any:
		list := make([]any, len(v))
		for i, e := range v {
			list[i] = filled(e, fields)
		}
		return list
	}
	return v
}

// fillText returns a text of the mapping, "" if a field is not there.
func fillText(text string, fields map[string]any) string {
	if v := filled(text, fields); v != nil {
		return fmt.Sprint(v)
	}
	return ""
}
