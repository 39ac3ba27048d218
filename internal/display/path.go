package display

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// A schema is what paths need to know about a kind.
type schema struct {
	kept bool // the kind belongs to package keep
	// fields has the field names of the state's structs, in all versions. A map key that equals
	// one is written like a field, which selects the same value.
	fields map[string]bool
}

func (r *Reader) schema(ctx context.Context, kind string) schema {
	s := schema{fields: map[string]bool{}}
	for _, shape := range r.note(ctx, kind).Shapes {
		if len(shape.Versions) == 0 { // see kindnote.Note.Retire
			continue
		}
		switch shape.Event {
		case "":
			codec.OutlineOfShape(shape.Text).AddFieldNames(s.fields)
		case record.GraphShape:
			s.kept = true
			var graph struct {
				Types []struct{ Fields map[string]int }
			}
			_ = json.Unmarshal([]byte(shape.Text), &graph) // An import without types has none.
			for _, t := range graph.Types {
				for name := range t.Fields {
					s.fields[name] = true
				}
			}
		}
	}
	return s
}

// FieldNames returns the keys that are written as fields in the paths of a kind's states. If there
// are none, every identifier is.
func (r *Reader) FieldNames(ctx context.Context, kind string) []string {
	return slices.Sorted(maps.Keys(r.schema(ctx, kind).fields))
}

func isIdentifier(name string) bool {
	for i, r := range name {
		if r != '_' && !unicode.IsLetter(r) && (i == 0 || !unicode.IsDigit(r)) {
			return false
		}
	}
	return name != ""
}

// path formats keys and indexes in the syntax of the set command.
func (s schema) path(steps []any) string {
	var b strings.Builder
	for _, step := range steps {
		switch name, ok := step.(string); {
		case !ok:
			fmt.Fprintf(&b, "[%v]", step)
		case s.kept && name == codec.ValueKey:
		case s.kept && name == objectsKey,
			(s.fields[name] || len(s.fields) == 0 || b.Len() == 0) && isIdentifier(name):
			b.WriteString("." + name)
		default:
			fmt.Fprintf(&b, "[%q]", s.unescape(name))
		}
	}
	if b.Len() == 0 {
		return fieldpath.Whole
	}
	return strings.TrimPrefix(b.String(), ".")
}

// unescape returns a map key as the application wrote it.
func (s schema) unescape(key string) string {
	if s.kept && strings.HasPrefix(key, "$$") {
		return key[1:]
	}
	return key
}
