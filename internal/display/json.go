package display

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file encodes documents, records and heads as JSON, for the command line and the
// inspector.

// JSON controls how documents are encoded as JSON. The zero JSON is meant for people and other
// programs: bytes become base64, and times and integer keys become strings.
type JSON struct {
	// Exact tags the values that JSON cannot represent, so that import reads back the same
	// document:
	//
	//   - {"$bytes": "AA=="}, {"$time": "..."} and {"$float": "NaN"};
	//   - {"$numbered": {"1": ...}} for a map with integer keys;
	//   - {"$map": {...}} for a map with a key that starts with $;
	//   - {"$texts": {...}} for a map with a key that is not UTF-8, in which all keys are base64.
	//
	// A float always contains a decimal point or an exponent.
	Exact bool
	Wide  bool // add a space after : and ,

	// ByteLists writes byte strings of up to 64 KiB as lists of numbers instead of base64.
	ByteLists bool
}

// Append appends the document v as JSON. A codec.Fields keeps the order of its keys.
//
// Integers are written with all their digits. A reader that parses numbers as floats, as JavaScript
// does, must therefore read integers above 2^53 as strings. The inspector does so in a reviver for
// JSON.parse, which receives the source text of each number.
func (j JSON) Append(dst []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case uint64:
		return strconv.AppendUint(dst, v, 10)
	case float64:
		return j.appendFloat(dst, v)
	case string:
		return j.Text(dst, v)
	case []byte:
		if j.ByteLists && len(v) <= 64<<10 {
			dst = append(dst, '[')
			for i, e := range v {
				dst = strconv.AppendUint(j.Comma(dst, i), uint64(e), 10)
			}
			return append(dst, ']')
		}
		return j.tagged(dst, "$bytes", func(dst []byte) []byte {
			return append(base64.StdEncoding.AppendEncode(append(dst, '"'), v), '"')
		})
	case time.Time:
		return j.tagged(dst, "$time", func(dst []byte) []byte {
			return append(v.AppendFormat(append(dst, '"'), time.RFC3339Nano), '"')
		})
	case []any:
		dst = append(dst, '[')
		for i, e := range v {
			dst = j.Append(j.Comma(dst, i), e)
		}
		return append(dst, ']')
	case savepoint.Doc:
		return j.appendMap(dst, v)
	case map[string]any:
		return j.appendMap(dst, v)
	case codec.Fields:
		dst = append(dst, '{')
		for i := range v {
			dst = j.Append(j.Key(j.Comma(dst, i), v[i].Name), v[i].Value)
		}
		return append(dst, '}')
	case map[int64]any:
		return j.tagged(dst, "$numbered", func(dst []byte) []byte {
			return appendNumbered(j, dst, v, func(k int64) string { return strconv.FormatInt(k, 10) })
		})
	case map[uint64]any:
		return j.tagged(dst, "$numbered", func(dst []byte) []byte {
			return appendNumbered(j, dst, v, func(k uint64) string { return strconv.FormatUint(k, 10) })
		})
	}
	doc, err := codec.Normalize(v)
	if err != nil {
		return j.Text(dst, err.Error())
	}
	return j.Append(dst, doc)
}

// Comma appends the separator that precedes element i. The first element has none.
func (j JSON) Comma(dst []byte, i int) []byte {
	if i > 0 {
		dst = append(dst, ',')
		if j.Wide {
			dst = append(dst, ' ')
		}
	}
	return dst
}

// tagged calls value to append a JSON value. If j.Exact is set, it wraps that value in an object
// whose only key is tag, as in {"$time": "..."}.
func (j JSON) tagged(dst []byte, tag string, value func([]byte) []byte) []byte {
	if !j.Exact {
		return value(dst)
	}
	return append(value(append(append(append(dst, `{"`...), tag...), `":`...)), '}')
}

// Key appends the name of a field and the colon after it.
func (j JSON) Key(dst []byte, name string) []byte {
	dst = append(AppendString(dst, name), ':')
	if j.Wide {
		dst = append(dst, ' ')
	}
	return dst
}

func (j JSON) appendMap(dst []byte, m map[string]any) []byte {
	if j.Exact {
		tag := ""
		for k := range m {
			if !utf8.ValidString(k) {
				return j.tagged(dst, "$texts", func(dst []byte) []byte { return j.appendFields(dst, encodedKeys(m)) })
			}
			if strings.HasPrefix(k, "$") {
				tag = "$map"
			}
		}
		if tag != "" {
			return j.tagged(dst, tag, func(dst []byte) []byte { return j.appendFields(dst, m) })
		}
	}
	return j.appendFields(dst, m)
}

// encodedKeys returns a copy of m with base64-encoded keys.
func encodedKeys(m map[string]any) map[string]any {
	encoded := make(map[string]any, len(m))
	for k, v := range m {
		encoded[base64.StdEncoding.EncodeToString([]byte(k))] = v
	}
	return encoded
}

func (j JSON) appendFields(dst []byte, m map[string]any) []byte {
	dst = append(dst, '{')
	var few [16]string
	names := few[:0]
	for k := range m {
		names = append(names, k)
	}
	slices.Sort(names)
	for i, k := range names {
		dst = j.Append(j.Key(j.Comma(dst, i), k), m[k])
	}
	return append(dst, '}')
}

func appendNumbered[K int64 | uint64](f JSON, dst []byte, m map[K]any, text func(K) string) []byte {
	dst = append(dst, '{')
	for i, k := range slices.Sorted(maps.Keys(m)) {
		dst = f.Append(f.Key(f.Comma(dst, i), text(k)), m[k])
	}
	return append(dst, '}')
}

func (j JSON) appendFloat(dst []byte, v float64) []byte {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return j.tagged(dst, "$float", func(dst []byte) []byte {
			return append(strconv.AppendFloat(append(dst, '"'), v, 'g', -1, 64), '"')
		})
	}
	from := len(dst)
	dst = strconv.AppendFloat(dst, v, 'g', -1, 64)
	if j.Exact && !strings.ContainsAny(string(dst[from:]), ".e") {
		dst = append(dst, ".0"...)
	}
	return dst
}

// Text appends a string. JSON cannot represent invalid UTF-8, so with Exact such a string is
// written as {"$text": "..."}, in base64.
func (j JSON) Text(dst []byte, s string) []byte {
	if j.Exact && !utf8.ValidString(s) {
		return j.tagged(dst, "$text", func(dst []byte) []byte {
			return append(base64.StdEncoding.AppendEncode(append(dst, '"'), []byte(s)), '"')
		})
	}
	return AppendString(dst, s)
}

// AppendString appends a JSON string.
func AppendString(dst []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			b, _ := json.Marshal(s) // cannot fail for a string
			return appendEscaped(dst, b)
		}
	}
	return append(append(append(dst, '"'), s...), '"')
}

// appendEscaped appends the JSON text, and escapes DEL, C1 and bidirectional control characters in
// it. JSON allows these characters unescaped, but a terminal would interpret them.
func appendEscaped(dst, text []byte) []byte {
	for _, r := range string(text) {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			dst = fmt.Appendf(dst, `\u%04x`, r)
		} else {
			dst = utf8.AppendRune(dst, r)
		}
	}
	return dst
}

// Record appends a record as a JSON object.
func (j JSON) Record(dst []byte, r *savepoint.AnyRecord) []byte {
	text := func(name, value string) {
		if value != "" {
			dst = j.Append(append(append(append(dst, `,"`...), name...), `":`...), value)
		}
	}
	number := func(name string, value uint64) {
		if value > 0 {
			dst = strconv.AppendUint(append(append(append(dst, `,"`...), name...), `":`...), value, 10)
		}
	}
	dst = j.Text(append(dst, `{"kind":`...), r.Kind)
	text("id", r.ID)
	number("seq", r.Seq)
	number("pos", r.Pos)
	dst = r.Time.UTC().AppendFormat(append(dst, `,"time":"`...), "2006-01-02T15:04:05.000000Z")
	dst = append(dst, '"')
	text("event", r.Name)
	text("from", r.From)
	text("to", r.To)
	text("actor", r.Actor)
	if r.Origin != 0 {
		text("origin", r.Origin.String())
	}
	if r.Version != (savepoint.Version{}) {
		text("version", r.Version.String())
	}
	text("reason", r.Reason)
	text("because", r.Because)
	text("key", r.Key)
	text("cause", r.Cause)
	text("correlation", r.Correlation)
	if len(r.Tags) > 0 {
		dst = append(dst, `,"tags":[`...)
		for i, tag := range r.Tags {
			dst = j.Text(j.Comma(dst, i), tag)
		}
		dst = append(dst, ']')
	}
	number("revision", r.Revision)
	text("revision_name", r.RevisionName)
	number("marked", r.Marked)
	text("error", r.Error)
	text("report", r.Report)
	if r.Event != nil {
		dst = j.Append(append(dst, `,"data":`...), r.Event)
	}
	return append(dst, '}')
}

// AppendHead appends a head as a JSON object. If err is not nil, the object has only the machine's kind
// and ID, and the error as "problem".
func AppendHead(dst []byte, h *savepoint.Head, err error) []byte {
	f := JSON{}
	dst = f.Text(append(dst, `{"kind":`...), h.Kind)
	dst = f.Text(append(dst, `,"id":`...), h.ID)
	if err != nil {
		return append(f.Text(append(dst, `,"problem":`...), strings.TrimPrefix(err.Error(), "savepoint: ")), '}')
	}
	dst = strconv.AppendUint(append(dst, `,"seq":`...), h.Seq, 10)
	if h.Pos > 0 { // unknown for a stored state that is not the latest
		dst = strconv.AppendUint(append(dst, `,"pos":`...), h.Pos, 10)
	}
	dst = f.Text(append(dst, `,"phase":`...), h.Phase)
	dst = f.Text(append(dst, `,"version":`...), h.Version.String())
	dst = f.Append(append(dst, `,"created":`...), h.Created)
	dst = f.Append(append(dst, `,"updated":`...), h.Updated)
	if h.Revision > 0 {
		dst = strconv.AppendUint(append(dst, `,"revision":`...), h.Revision, 10)
	}
	if h.Deleted {
		dst = append(dst, `,"deleted":true`...)
	}
	if h.Behind > 0 {
		dst = strconv.AppendUint(append(dst, `,"behind":`...), h.Behind, 10)
	}
	return append(dst, '}')
}

// IsNewGame reports whether a record is the save with which package keep starts another game under
// an ID that was in use.
func IsNewGame(m *savepoint.Meta) bool {
	return (m.Name == record.Changed || m.Name == record.Replaced) && slices.Contains(m.Tags, record.TagNewGame)
}

// EventName returns the display name of an event. The library's own events are shown in
// parentheses.
func EventName(m *savepoint.Meta) string {
	if IsNewGame(m) {
		return "(new game)"
	}
	name, own := strings.CutPrefix(m.Name, "_")
	if !own {
		return name
	}
	if m.Reason != "" && m.Reason != record.Created {
		name = m.Reason
	}
	return "(" + name + ")"
}
