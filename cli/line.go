package cli

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/storage/statedoc"
	"github.com/liap-tui/savepoint/internal/text/settings"
	"github.com/liap-tui/savepoint/internal/text/textfile"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// An importedLine is one line of an import, either printed by export or produced by a mapping.
type importedLine struct {
	bridge.Record
	number int // the line number in the input
	kind   string
	id     string
	mapped bool // Seq gives only the order, not the seq in the database
	timed  bool // it has a time
	summed bool // it has a KeySum
	event  any  // the document of the payload
	first  any  // the document of First
	tail   bool // event is the document of a record.StateTail
	placed bool // it has a position
	marks  exportMarks

	// roughTime means that Time is the earliest that a partial time can mean. It is stored, but it
	// cannot order or identify the line, so timed is false.
	roughTime bool
	// withoutNulls, if set, returns event as earlier releases mapped it, which omitted nulls.
	withoutNulls func() any
}

// exportedLines parses lines in the format that export prints.
func exportedLines(in io.Reader, limits lineLimits) iter.Seq2[*importedLine, error] {
	return func(yield func(*importedLine, error) bool) {
		for text, err := range textfile.Lines(in, limits.longest) {
			l := &importedLine{number: text.Number, kind: "imported"}
			if err == nil {
				err = l.parse(text.Text, limits)
			}
			if !yield(l, err) {
				return
			}
		}
	}
}

func (l *importedLine) parse(text []byte, limits lineLimits) error {
	fields, err := limits.object(text, exportJSON)
	if err != nil {
		return err
	}
	seen := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		known := strings.ToLower(name)
		set := lineFields[known]
		if set == nil {
			return unknownField(name)
		}
		if seen[known] != "" {
			return fmt.Errorf("duplicate fields %s and %s: remove one", seen[known], name)
		}
		seen[known] = name
		if fields[name] == nil {
			continue
		}
		if err := set(l, fields[name]); err != nil {
			return fmt.Errorf("%s %w", name, err)
		}
	}
	return l.check()
}

func unknownField(name string) error {
	near := settings.Nearest(name, slices.Sorted(maps.Keys(lineFields)))
	if near != "" {
		near = " (did you mean " + near + "?)"
	}
	return fmt.Errorf("unknown field %q%s; use a mapping file (-map) for lines in other formats", name, near)
}

// check rejects a line with missing or conflicting fields.
func (l *importedLine) check() error {
	switch {
	case l.id == "":
		return errors.New(`missing field "id"`)
	case l.Name == "":
		return errors.New(`missing field "event"`)
	case l.tail && l.Name != record.Replaced && l.Name != snapshotName:
		return errors.New(`field "tail" is allowed only on a _replaced or _snapshot event`)
	case l.first != nil && l.Seq > 1:
		return errors.New("the field initial is allowed only on record 1, because it contains the machine's initial state")
	case l.Seq == 1 && l.Reason == record.Created && l.Name != record.Replaced: // this reason is displayed for a first record, but not stored
		l.Reason = ""
	case (l.Revision != 0 || l.RevisionName != "") && l.Name != record.Replaced:
		return errors.New(`field "revision" is allowed only on a _replaced event`)
	case l.Name == snapshotName:
		l.Snapshot = &record.Snapshot{Version: l.Version, Time: l.Time, Reason: l.Reason, Tags: l.Tags}
	case l.Name != record.Replaced || l.Reason != baseReason:
		if l.Snapshot != nil {
			return errors.New(`field "snapshot" is allowed only on a _replaced event whose reason is "base"`)
		}
	default:
		if l.Snapshot == nil { // printed by an older version of export
			l.Snapshot = &record.Snapshot{Time: l.Time, Created: l.Time, Reason: baseReason}
		}
		s := l.Snapshot
		s.Seq, s.Version, s.Phase, s.Updated, s.Tags = l.Seq, l.Version, l.To, l.Time, l.Tags
	}
	return nil
}

// lineFields maps each field of a line to the function that sets it.
var lineFields = map[string]func(*importedLine, any) error{
	"kind":          textField(func(l *importedLine) *string { return &l.kind }),
	"id":            textField(func(l *importedLine) *string { return &l.id }),
	"event":         textField(func(l *importedLine) *string { return &l.Name }),
	"from":          textField(func(l *importedLine) *string { return &l.From }),
	"to":            textField(func(l *importedLine) *string { return &l.To }),
	"actor":         textField(func(l *importedLine) *string { return &l.Actor }),
	"reason":        textField(func(l *importedLine) *string { return &l.Reason }),
	"because":       textField(func(l *importedLine) *string { return &l.Because }),
	"key":           textField(func(l *importedLine) *string { return &l.Key }),
	"cause":         textField(func(l *importedLine) *string { return &l.Cause }),
	"correlation":   textField(func(l *importedLine) *string { return &l.Correlation }),
	"revision_name": textField(func(l *importedLine) *string { return &l.RevisionName }),
	"error":         textField(func(l *importedLine) *string { return &l.Error }),
	"report":        textField(func(l *importedLine) *string { return &l.Report }),
	"seq":           numberField(func(l *importedLine) *uint64 { return &l.Seq }),
	"pos":           func(l *importedLine, _ any) error { l.placed = true; return nil }, // the record gets a new position
	"revision":      numberField(func(l *importedLine) *uint64 { return &l.Revision }),
	"marked":        numberField(func(l *importedLine) *uint64 { return &l.Mark }),
	"data":          func(l *importedLine, v any) error { l.event = v; return nil },
	"initial":       func(l *importedLine, v any) error { l.first = v; return nil },
	"snapshot":      snapshotField,
	tailField:       flagField(func(l *importedLine) *bool { return &l.tail }),
	afterGapField:   flagField(func(l *importedLine) *bool { return &l.AfterGap }),
	firstField:      flagField(func(l *importedLine) *bool { return &l.marks.first }),
	continuesField:  flagField(func(l *importedLine) *bool { return &l.marks.continues }),
	linesField:      numberField(func(l *importedLine) *uint64 { return &l.marks.lines }),
	lostField:       numberField(func(l *importedLine) *uint64 { return &l.marks.lost }),
	"joint":         flagField(func(l *importedLine) *bool { return &l.Joint }),
	"unwalked":      flagField(func(l *importedLine) *bool { return &l.Unwalked }),
	"postponed": func(l *importedLine, v any) (err error) {
		l.Postponed, err = durationIn(v)
		return err
	},
	"time": func(l *importedLine, v any) (err error) {
		l.Time, err = microsIn(v)
		l.timed = err == nil
		return err
	},
	"origin": func(l *importedLine, v any) error {
		var names []string
		for _, o := range origins {
			names = append(names, o.String())
			if o.String() == v {
				l.Origin = uint8(o)
				return nil
			}
		}
		return fmt.Errorf("is %v: use %s", v, strings.Join(names, ", "))
	},
	"version": func(l *importedLine, v any) (err error) {
		l.Version, err = versionIn(v)
		return err
	},
	"tags": func(l *importedLine, v any) (err error) {
		l.Tags, err = textsIn(v)
		return err
	},
	"key_sum": func(l *importedLine, v any) (err error) {
		l.KeySum, err = keySumIn(v)
		l.summed = err == nil
		return err
	},
	"key_actor": func(l *importedLine, v any) (err error) {
		l.KeyActor, err = keySumIn(v)
		return err
	},
	"seed": func(l *importedLine, v any) (err error) {
		l.Seed, err = base64.StdEncoding.DecodeString(fmt.Sprint(v))
		return err
	},
}

func textField(field func(*importedLine) *string) func(*importedLine, any) error {
	return func(l *importedLine, v any) (err error) {
		*field(l), err = textIn(v)
		return err
	}
}

func flagField(field func(*importedLine) *bool) func(*importedLine, any) error {
	return func(l *importedLine, v any) error {
		var ok bool
		if *field(l), ok = v.(bool); !ok {
			return fmt.Errorf("is %v: use true or false", shortly(v))
		}
		return nil
	}
}

func textIn(v any) (string, error) {
	switch v := v.(type) {
	case string:
		return v, nil
	case bool, int64, uint64, float64:
		return "", fmt.Errorf("is %v: put it in quotes", textOf(v))
	}
	return "", errors.New("must be a string")
}

func textsIn(v any) (texts []string, err error) {
	list, ok := v.([]any)
	if !ok {
		return nil, errors.New(`must be an array of strings, such as ["a", "b"]`)
	}
	for _, e := range list {
		text, err := textIn(e)
		if err != nil {
			return nil, err
		}
		texts = append(texts, text)
	}
	return texts, nil
}

func numberField(field func(*importedLine) *uint64) func(*importedLine, any) error {
	return func(l *importedLine, v any) (err error) {
		*field(l), err = numberIn(v)
		return err
	}
}

func numberIn(v any) (uint64, error) {
	if f, ok := v.(float64); ok && isExactInteger(f) {
		v = int64(f)
	}
	if n, ok := v.(int64); ok && n >= 0 {
		return uint64(n), nil
	}
	return 0, fmt.Errorf("is %v: use a non-negative integer, without quotes", shortly(v))
}

// keySumIn parses the value of a key_sum field, which export writes as a string of decimal digits.
func keySumIn(v any) (uint64, error) {
	sum, err := strconv.ParseUint(fmt.Sprint(v), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("is %v: use the decimal number that export wrote", shortly(v))
	}
	return sum, nil
}

// durationIn parses the value of a duration field, which must be an integer number of microseconds.
func durationIn(v any) (int64, error) {
	if n, ok := v.(int64); ok {
		return n, nil
	}
	return 0, fmt.Errorf("is %v: use an integer number of microseconds, without quotes", shortly(v))
}

// shortly formats a value for an error message, truncating it if necessary.
func shortly(v any) string {
	if s, ok := v.(string); ok {
		return strconv.Quote(shorten(s, 40))
	}
	return shorten(fmt.Sprint(v), 40)
}

func microsIn(v any) (int64, error) {
	text := textOf(v)
	t, err := parseStamp(text)
	if err != nil {
		t, err = timeparse.Logged(text, "", time.Now())
		err = withFormatHelp(err)
	}
	if err == nil && !time.UnixMicro(t.UnixMicro()).Equal(t.Truncate(time.Microsecond)) {
		err = fmt.Errorf("%v cannot be stored: use a time within 290,000 years of 1970", v)
	}
	if err != nil {
		return 0, fmt.Errorf("is invalid: %w", err)
	}
	return t.UnixMicro(), nil
}

func versionIn(v any) (uint64, error) {
	var major, minor, patch uint16
	if n, err := fmt.Sscanf(fmt.Sprint(v), "%d.%d.%d", &major, &minor, &patch); n != 3 || err != nil {
		return 0, fmt.Errorf(`is %v: use a version such as "1.0.0"`, shortly(v))
	}
	return packVersion(savepoint.V(major, minor, patch)), nil
}

// snapshotField parses the field "snapshot" of a line. The field holds the metadata of a snapshot
// from the start of the log or earlier; see printer.state.
func snapshotField(l *importedLine, v any) error {
	s := &record.Snapshot{}
	fields, _ := v.(map[string]any)
	var err error
	each := func(name string, set func(any) error) {
		if v := fields[name]; err == nil && v != nil {
			err = set(v)
		}
	}
	text := func(name string, to *string) {
		each(name, func(v any) (err error) { *to, err = textIn(v); return err })
	}
	number := func(name string, to *uint64) {
		each(name, func(v any) (err error) { *to, err = numberIn(v); return err })
	}
	timestamp := func(name string, to *int64) {
		each(name, func(v any) (err error) { *to, err = microsIn(v); return err })
	}
	duration := func(name string, to *int64) {
		each(name, func(v any) (err error) { *to, err = durationIn(v); return err })
	}
	duration("idle", &s.Timing.Idle)
	duration("postponed", &s.Timing.Postponed)
	timestamp("resumed", &s.Timing.Resumed)
	timestamp("taken", &s.Time)
	timestamp("created", &s.Created)
	text("reason", &s.Reason)
	text("revision_name", &s.RevisionName)
	number("revision", &s.Revision)
	number("marked", &s.Mark)
	number("life", &s.Life)
	s.Deleted, s.Saved = fields["deleted"] == true, fields["saved"] == true
	each("initial", func(v any) (err error) {
		first, _ := v.(map[string]any)
		l.Initial = &record.Snapshot{}
		l.Initial.Phase, _ = first["to"].(string)
		if l.Initial.Version, err = versionIn(first["version"]); err == nil {
			l.Initial.State, err = codec.Marshal(first["data"])
		}
		return err
	})
	each("keys", func(v any) error {
		list, _ := v.([]any)
		for _, e := range list {
			fields, _ = e.(map[string]any)
			var k record.Key
			text("key", &k.Name)
			text("to", &k.Phase)
			number("seq", &k.Seq)
			number("life", &k.Life)
			timestamp("time", &k.Time)
			each("version", func(v any) (err error) { k.Version, err = versionIn(v); return err })
			each("key_sum", func(v any) (err error) { k.Sum, err = keySumIn(v); return err })
			each("key_actor", func(v any) (err error) { k.Actor, err = keySumIn(v); return err })
			s.Keys = append(s.Keys, k)
		}
		return err
	})
	l.Snapshot = s
	return err
}

// encode converts the line's event and initial state from documents to their stored form. It then
// releases the documents, which may be large.
func (l *importedLine) encode() (err error) {
	if l.event == nil && l.Name[0] != '_' { // an event without fields
		l.event = map[string]any{}
	}
	if l.tail {
		if l.Payload, err = statedoc.EncodeTail(l.event); err != nil {
			return fmt.Errorf(`field "tail" is set, so "data" must contain a state and the records that follow that state, but "data" is invalid: %w`, err)
		}
	} else if l.event != nil {
		l.Payload, err = codec.Marshal(l.event)
	}
	if err == nil && l.first != nil {
		l.First, err = codec.Marshal(l.first)
	}
	if l.Snapshot != nil {
		l.Snapshot.State = l.Payload
	}
	l.Unsummed = !l.summed
	l.event, l.first = nil, nil
	if len(l.Payload)+len(l.First) > 2<<20 {
		// A document can take a hundred times its encoded size, and the database is about to decode
		// a second copy. The collector's own pacing would let both exist at the same time.
		runtime.GC()
	}
	return err
}
