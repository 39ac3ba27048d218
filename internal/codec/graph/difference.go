package graph

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Contents is what is stored of a graph, including which values are shared, in a form that is the
// same for equal graphs.
type Contents struct {
	doc []byte
	err error
}

// Contents returns the contents of the graph at root.
func (c *Codec) Contents(root any) Contents {
	doc, err := c.Encode(nil, root, codec.AppendMap(nil, 0), &Identities{Anonymous: true})
	return Contents{doc, err}
}

// Difference returns the path of the first value that differs between two graphs, and that value in
// each, or "" if there is none. Times that are no further apart than slack count as equal.
func (c *Codec) Difference(x, y Contents, slack time.Duration) (path, a, b string) {
	var docs [2]any
	for i, contents := range []Contents{x, y} {
		err := contents.err
		if err == nil {
			docs[i], err = codec.Document(contents.doc)
		}
		if err != nil {
			docs[i] = fmt.Sprintf("impossible to save (%v)", err)
		}
	}
	// A value that has moved changes the IDs of many others, so values come before IDs.
	for _, ids := range []bool{false, true} {
		d := differ{slack: slack, ids: ids}
		if d.differ(c.root.name, docs[0], docs[1]) {
			return d.path, describe(d.a), describe(d.b)
		}
	}
	return "", "", ""
}

type differ struct {
	slack time.Duration
	ids   bool // compare the IDs of objects too
	path  string
	a, b  any
}

// absent stands for a map entry or an element that only the other document has.
type absent struct{}

func (d *differ) differ(path string, a, b any) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	switch {
	case !x.IsValid() || !y.IsValid() || x.Type() != y.Type():
	case x.Kind() == reflect.Map:
		return d.entriesDiffer(path, x, y)
	case x.Type() == reflect.TypeFor[[]any]():
		for i := range max(x.Len(), y.Len()) {
			if d.differ(fmt.Sprintf("%s[%d]", path, i), elementOf(x, i), elementOf(y, i)) {
				return true
			}
		}
		return false
	}
	if reflect.DeepEqual(a, b) || (isNaN(a) && isNaN(b)) || d.closeInTime(a, b) {
		return false
	}
	d.path = path
	d.a = a
	d.b = b
	return true
}

func (d *differ) entriesDiffer(path string, x, y reflect.Value) bool {
	keys := slices.Concat(x.MapKeys(), y.MapKeys())
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	for _, key := range slices.CompactFunc(keys, reflect.Value.Equal) {
		inner := fmt.Sprintf("%s[%v]", path, key)
		switch name, _ := key.Interface().(string); {
		case name == idKey && !d.ids, name == refKey && !d.ids && x.MapIndex(key).IsValid() && y.MapIndex(key).IsValid():
			continue
		case name == valueKey:
			inner = path
		case name == idKey, name == refKey, name == atKey, name == externalKey:
			if reflect.DeepEqual(entryOf(x, key), entryOf(y, key)) {
				continue
			}
			d.path, d.a, d.b = path, x.Interface(), y.Interface()
			return true
		case key.Kind() == reflect.String:
			inner = fieldpath.Join(path, name)
		}
		if d.differ(inner, entryOf(x, key), entryOf(y, key)) {
			return true
		}
	}
	return false
}

func isNaN(v any) bool {
	f, ok := v.(float64)
	return ok && math.IsNaN(f)
}

func elementOf(list reflect.Value, i int) any {
	if i >= list.Len() {
		return absent{}
	}
	return list.Index(i).Interface()
}

func entryOf(m, key reflect.Value) any {
	if v := m.MapIndex(key); v.IsValid() {
		return v.Interface()
	}
	return absent{}
}

func (d *differ) closeInTime(a, b any) bool {
	var times [2]time.Time
	for i, v := range []any{a, b} {
		var err error
		switch v := v.(type) {
		case time.Time:
			times[i] = v
		case string:
			times[i], err = parseTime(v)
		default:
			return false
		}
		if err != nil {
			return false
		}
	}
	return times[0].Sub(times[1]).Abs() <= d.slack
}

// describe returns a short text for a part of a document.
func describe(v any) string {
	switch v := v.(type) {
	case nil:
		return "nil"
	case absent:
		return "missing"
	case string:
		return fmt.Sprintf("%.200q", v)
	case map[string]any:
		switch {
		case v[externalKey] != nil:
			return fmt.Sprintf("the external value %q", v[externalKey])
		case v[refKey] != nil:
			return fmt.Sprintf("a reference to shared value %v", v[refKey])
		case v[idKey] != nil:
			return fmt.Sprintf("shared value %v", v[idKey])
		}
	}
	return fmt.Sprintf("%.200s", fmt.Sprint(v))
}
