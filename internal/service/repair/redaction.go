package repair

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Redaction specifies what to remove from records.
type Redaction struct {
	Fields [][]string // paths within each event
	Actor  bool       // remove the actor, and the other metadata that the application has supplied
}

// Clear clears r.Fields in doc, the document of the named event. It fails if one is missing.
func (r *Redaction) Clear(event string, doc any) error {
	for _, path := range r.Fields {
		if clearField(doc, path) {
			continue
		}
		name := strings.Join(path, ".")
		if event == record.Replaced && clearField(doc, append([]string{"State"}, path...)) {
			return fmt.Errorf("event %s has no field %s: it contains a full state, so use State.%[2]s", event, name)
		}
		return fmt.Errorf("event %s has no field %s", event, name)
	}
	return nil
}

// clearField sets the value at path in a document to its zero value, and reports whether the path
// exists.
func clearField(doc any, path []string) bool {
	last := len(path) == 1
	switch in := doc.(type) {
	case map[string]any:
		v, ok := in[path[0]]
		if ok && last {
			in[path[0]] = empty(v)
		}
		return ok && (last || clearField(v, path[1:]))
	case map[int64]any:
		n, err := strconv.ParseInt(path[0], 10, 64)
		v, ok := in[n]
		if ok = ok && err == nil; ok && last {
			in[n] = empty(v)
		}
		return ok && (last || clearField(v, path[1:]))
	case []any:
		i, err := strconv.Atoi(path[0])
		if err != nil || i < 0 || i >= len(in) {
			return false
		}
		if last {
			in[i] = empty(in[i])
		}
		return last || clearField(in[i], path[1:])
	}
	return false
}

// empty returns the zero value for the type of v.
func empty(v any) any {
	switch v.(type) {
	case string:
		return ""
	case int64, uint64:
		return int64(0)
	case float64:
		return 0.0
	case bool:
		return false
	}
	return nil
}
