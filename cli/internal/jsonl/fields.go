package jsonl

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// These values identify the lines of an export that are not records.
const (
	BaseReason   = record.SnapshotBase // the reason of a _replaced line that holds the base of a log
	SnapshotName = "_snapshot"         // the event name of a record's snapshot
)

// TailField is the name of a field that is true if the line's data is a [record.StateTail] rather
// than an ordinary state or event.
const TailField = "tail"

// AfterGapField is the name of a field that is true on the lines whose state an import cannot
// compute by replay. These are the lines that follow a range of missing records, up to the next
// snapshot, the line of a nondeterministic event, and each snapshot that depends on Apply. See
// exchange.Record.AfterGap.
const AfterGapField = "after_gap"

// RecordedField is the name of the field that holds the state after a recorded event. Export prints
// it before the event's data, because the start of a line determines its size limit.
const RecordedField = "recorded_state"

// Origins lists the values of the field "origin".
var Origins = []savepoint.Origin{savepoint.OriginUser, savepoint.OriginSystem, savepoint.OriginTimeout, savepoint.OriginRecovery, savepoint.OriginAdmin}

// lineFields maps each field of a line to the function that sets it.
var lineFields = map[string]func(*Line, any) error{
	"kind":           textField(func(l *Line) *string { return &l.Kind }),
	"id":             textField(func(l *Line) *string { return &l.ID }),
	"event":          textField(func(l *Line) *string { return &l.Name }),
	"from":           textField(func(l *Line) *string { return &l.From }),
	"to":             textField(func(l *Line) *string { return &l.To }),
	"actor":          textField(func(l *Line) *string { return &l.Actor }),
	"reason":         textField(func(l *Line) *string { return &l.Reason }),
	"because":        textField(func(l *Line) *string { return &l.Because }),
	"key":            textField(func(l *Line) *string { return &l.Key }),
	"cause":          textField(func(l *Line) *string { return &l.Cause }),
	"correlation":    textField(func(l *Line) *string { return &l.Correlation }),
	"revision_name":  textField(func(l *Line) *string { return &l.RevisionName }),
	"error":          textField(func(l *Line) *string { return &l.Error }),
	"report":         textField(func(l *Line) *string { return &l.Report }),
	"seq":            numberField(func(l *Line) *uint64 { return &l.Seq }),
	"pos":            func(l *Line, _ any) error { l.placed = true; return nil }, // the record gets a new position
	"revision":       numberField(func(l *Line) *uint64 { return &l.Revision }),
	"marked":         numberField(func(l *Line) *uint64 { return &l.Mark }),
	"data":           func(l *Line, v any) error { l.EventDoc = v; return nil },
	"initial":        func(l *Line, v any) error { l.FirstDoc = v; return nil },
	"snapshot":       snapshotField,
	RecordedField:    func(l *Line, v any) error { l.StateDoc = v; return nil },
	ChangesField:     changesField,
	TailField:        flagField(func(l *Line) *bool { return &l.tail }),
	AfterGapField:    flagField(func(l *Line) *bool { return &l.AfterGap }),
	firstField:       flagField(func(l *Line) *bool { return &l.marks.first }),
	ContinuesField:   flagField(func(l *Line) *bool { return &l.marks.continues }),
	linesField:       numberField(func(l *Line) *uint64 { return &l.marks.lines }),
	lostField:        numberField(func(l *Line) *uint64 { return &l.marks.lost }),
	"joint":          flagField(func(l *Line) *bool { return &l.Joint }),
	TransactionField: transactionField,
	"unwalked":       flagField(func(l *Line) *bool { return &l.Unwalked }),
	"postponed": func(l *Line, v any) (err error) {
		l.Postponed, err = durationIn(v)
		return err
	},
	"time": func(l *Line, v any) (err error) {
		l.Time, err = microsIn(v)
		l.Timed = err == nil
		return err
	},
	"origin": func(l *Line, v any) error {
		for _, o := range Origins {
			if o.String() == v {
				l.Origin = uint8(o)
				return nil
			}
		}
		var names []string
		for _, o := range Origins {
			names = append(names, o.String())
		}
		return fmt.Errorf("is %v: use %s", v, strings.Join(names, ", "))
	},
	"version": func(l *Line, v any) (err error) {
		l.Version, err = versionIn(v)
		return err
	},
	"tags": func(l *Line, v any) (err error) {
		l.Tags, err = textsIn(v)
		return err
	},
	"key_sum": func(l *Line, v any) (err error) {
		l.KeySum, err = keySumIn(v)
		l.Summed = err == nil
		return err
	},
	"key_actor": func(l *Line, v any) (err error) {
		l.KeyActor, err = keySumIn(v)
		return err
	},
	SumField: func(l *Line, v any) error {
		sum, err := keySumIn(v)
		l.stateSum = &sum
		return err
	},
	"seed": func(l *Line, v any) (err error) {
		l.Seed, err = base64.StdEncoding.DecodeString(fmt.Sprint(v))
		return err
	},
}

func textField(field func(*Line) *string) func(*Line, any) error {
	return func(l *Line, v any) (err error) {
		*field(l), err = textIn(v)
		return err
	}
}

func flagField(field func(*Line) *bool) func(*Line, any) error {
	return func(l *Line, v any) error {
		var ok bool
		if *field(l), ok = v.(bool); !ok {
			return fmt.Errorf("is %v: use true or false", ShortValue(v))
		}
		return nil
	}
}

func textIn(v any) (string, error) {
	switch v := v.(type) {
	case string:
		return v, nil
	case bool, int64, uint64, float64:
		return "", fmt.Errorf("is %v: put it in quotes", FormatValue(v))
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

func numberField(field func(*Line) *uint64) func(*Line, any) error {
	return func(l *Line, v any) (err error) {
		*field(l), err = numberIn(v)
		return err
	}
}

func numberIn(v any) (uint64, error) {
	if f, ok := v.(float64); ok && IsExactInteger(f) {
		v = int64(f)
	}
	if n, ok := v.(int64); ok && n >= 0 {
		return uint64(n), nil
	}
	return 0, fmt.Errorf("is %v: use a non-negative integer, without quotes", ShortValue(v))
}

// keySumIn parses the value of a field such as key_sum, which export writes as a string of decimal digits.
func keySumIn(v any) (uint64, error) {
	sum, err := strconv.ParseUint(fmt.Sprint(v), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("is %v: use the decimal number that export wrote", ShortValue(v))
	}
	return sum, nil
}

// durationIn parses the value of a duration field, which must be an integer number of microseconds.
func durationIn(v any) (int64, error) {
	if n, ok := v.(int64); ok {
		return n, nil
	}
	return 0, fmt.Errorf("is %v: use an integer number of microseconds, without quotes", ShortValue(v))
}

func microsIn(v any) (int64, error) {
	text := FormatValue(v)
	t, err := parseStamp(text)
	if err != nil {
		t, err = timeparse.Logged(text, "", time.Now())
		err = WithFormatHelp(err)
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
	text, _ := v.(string)
	major, text, _ := strings.Cut(strings.TrimSpace(text), ".")
	minor, patch, _ := strings.Cut(text, ".")
	patch = strings.TrimSuffix(patch, strings.TrimLeft(patch, "0123456789")) // as in 1.0.0-beta
	var packed uint64
	for _, part := range [...]string{major, minor, patch} {
		n, err := strconv.ParseUint(part, 10, 16)
		if err != nil {
			return 0, fmt.Errorf(`is %v: use a version such as "1.0.0"`, ShortValue(v))
		}
		packed = packed<<16 | n
	}
	return packed, nil
}

// snapshotField parses the field "snapshot" of a line. The field holds the metadata of a snapshot
// from the start of the log or earlier.
func snapshotField(l *Line, v any) error {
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

// PackVersion returns v in its stored form, as in Line.Version.
func PackVersion(v savepoint.Version) uint64 {
	return uint64(v.Major)<<32 | uint64(v.Minor)<<16 | uint64(v.Patch)
}
