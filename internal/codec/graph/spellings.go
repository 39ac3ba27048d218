package graph

import (
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// spellings returns the stored names of t with Go 1.26 and with Go 1.27. They differ if t mentions
// json.RawMessage; see [codec.AsInGo126].
func spellings(t reflect.Type) []string {
	name := codec.StoredName(t)
	containers := []reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}
	for t.Name() == "" && slices.Contains(containers, t.Kind()) {
		t = t.Elem()
	}
	if t != rawJSONType {
		return []string{codec.AsInGo126(name), codec.AsInGo127(name)}
	}
	prefix := strings.TrimSuffix(name, t.String())
	return []string{codec.AsInGo126(prefix) + "json.RawMessage", codec.AsInGo127(prefix) + "jsontext.Value"}
}

// sameName reports whether a stored name stands for t.
func sameName(stored string, t reflect.Type) bool { return slices.Contains(spellings(t), stored) }

// addSpellings lets a converted type be read under the name that another version of Go has stored.
func (c *Codec) addSpellings(t reflect.Type) {
	added := c.byName[codec.StoredName(t)]
	for _, name := range spellings(t) {
		if added != nil && c.byName[name] == nil {
			c.byName[name] = added
		}
	}
}

// spellingIn returns the name under which a stored shape lists ct, or ct.name if it does not.
func (c *Codec) spellingIn(stored map[string]int, ct *concreteType) string {
	for _, name := range spellings(ct.plan.typ) {
		if c.byName[name] == ct && hasKey(stored, name) {
			return name
		}
	}
	return ct.name
}
