package jsonl

import (
	"bytes"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// This file computes the value of ChangesField. A patch of package patch cannot serve as that value:
// it reserves some map keys, and cuts strings in the middle of a name, where no search finds it. So
// that package only aligns lists and strings; see changes_align.go.

var (
	// changesSlack is by how many bytes the changes of a value may exceed its stored size, before the
	// value is set as a whole.
	changesSlack = threshold.New("jsonl.changesSlack", 256, 32)

	// maxChanges is the size in bytes above which a line gets the full state. It keeps the changes
	// within the number of values that an import accepts.
	maxChanges = threshold.New("jsonl.maxChanges", codec.MaxElements, 64)
)

var exact = display.JSON{Exact: true}

// changesBetween returns the JSON array of the changes from a to b, which are documents encoded by
// codec.Marshal. If ok is false, b is better printed as a whole.
func changesBetween(a, b []byte) (changes []byte, ok bool) {
	d := differ{out: []byte("[")}
	if !d.edit(a, b) || len(d.out) > maxChanges {
		return nil, false
	}
	return append(bytes.TrimSuffix(d.out, []byte(",")), ']'), true
}

// A differ compares encoded values. Unlike codec.Equal, their bytes tell 0.0 from -0.0.
type differ struct {
	path []any  // of the values that are being compared
	out  []byte // the changes so far, each followed by a comma
}

// edit adds the changes within a that turn it into b. If a has to be replaced, it adds nothing and
// returns false.
func (d *differ) edit(a, b []byte) (ok bool) {
	start := len(d.out)
	switch class := codec.ClassOf(a[0]); {
	case bytes.Equal(a, b):
		return true
	case class != codec.ClassOf(b[0]):
		return false
	case class == codec.Map:
		ok = d.entries(entriesOf(a), entriesOf(b))
	case class == codec.Array:
		d.elements(elementsOf(a), elementsOf(b))
		ok = true
	case class == codec.String, class == codec.Binary:
		ok = d.text(a, b)
	}
	if !ok || len(d.out)-start > len(b)+changesSlack {
		d.out = d.out[:start]
		return false
	}
	return true
}

// child compares the values under a key or an index. a or b is nil if a map lacks the key.
func (d *differ) child(step any, a, b []byte) {
	d.path = append(d.path, step)
	if b == nil {
		d.add(codec.Field{Name: "delete", Value: true})
	} else if a == nil || !d.edit(a, b) {
		d.add(codec.Field{Name: "set", Value: decoded(b)})
	}
	d.path = d.path[:len(d.path)-1]
}

// add adds a change with the current path and the given fields.
func (d *differ) add(fields ...codec.Field) {
	all := append(codec.Fields{{Name: "path", Value: d.path}}, fields...)
	d.out = append(exact.Append(d.out, all), ',')
}

// addSplice adds a change that removes and inserts at an index. insert may be nil.
func (d *differ) addSplice(at, remove int, insert any) {
	fields := codec.Fields{{Name: "at", Value: int64(at)}}
	if remove > 0 {
		fields = append(fields, codec.Field{Name: "remove", Value: int64(remove)})
	}
	if insert != nil {
		fields = append(fields, codec.Field{Name: "insert", Value: insert})
	}
	d.add(fields...)
}

// entries compares two maps. It returns false if they decode as different types.
func (d *differ) entries(a, b []entry) bool {
	if keyTypeOf(a) != keyTypeOf(b) {
		return false
	}
	unmatched := make(map[string][]byte, len(a))
	for _, e := range a {
		unmatched[string(e.key)] = e.value
	}
	for _, e := range b {
		old := unmatched[string(e.key)]
		delete(unmatched, string(e.key))
		if !bytes.Equal(old, e.value) {
			d.child(decoded(e.key), old, e.value)
		}
	}
	for _, e := range a {
		if unmatched[string(e.key)] != nil {
			d.child(decoded(e.key), e.value, nil)
		}
	}
	return true
}

// elements compares two lists.
func (d *differ) elements(a, b [][]byte) {
	for _, h := range listHunks(a, b) {
		paired := min(h.remove, h.insert)
		for n := range paired {
			d.child(int64(h.now+n), a[h.old+n], b[h.now+n])
		}
		var insert any
		if added := b[h.now+paired : h.now+h.insert]; len(added) > 0 {
			insert = decoded(append(codec.AppendArray(nil, len(added)), bytes.Join(added, nil)...))
		}
		if h.remove != h.insert {
			d.addSplice(h.now+paired, h.remove-paired, insert)
		}
	}
}

// text compares two strings or two byte strings. It returns false if little of a remains.
func (d *differ) text(a, b []byte) bool {
	hunks := hunksBetween(a, b)
	now, _, _ := codec.ReadBytes(b, 0)
	isString := codec.ClassOf(b[0]) == codec.String
	if isString {
		hunks = withMargins(hunks, now)
	}
	if len(hunks) == 0 || hunks[0].insert == len(now) {
		return false
	}
	for _, h := range hunks {
		if insert := now[h.now : h.now+h.insert]; isString {
			d.addSplice(h.now, h.remove, string(insert))
		} else {
			d.addSplice(h.now, h.remove, insert)
		}
	}
	return true
}

// An entry is an encoded key and value of a map.
type entry struct{ key, value []byte }

func entriesOf(m []byte) []entry {
	n, i, _ := codec.ReadMap(m, 0)
	entries := make([]entry, n)
	for k := range entries {
		value := codec.Skip(m, i, 1)
		end := codec.Skip(m, value, 1)
		entries[k] = entry{m[i:value], m[value:end]}
		i = end
	}
	return entries
}

func elementsOf(list []byte) [][]byte {
	n, i, _ := codec.ReadArray(list, 0)
	elements := make([][]byte, n)
	for k := range elements {
		end := codec.Skip(list, i, 1)
		elements[k] = list[i:end]
		i = end
	}
	return elements
}

// keyTypeOf returns the zero value of the key type with which codec.Document decodes a map.
func keyTypeOf(entries []entry) any {
	if len(entries) == 0 || codec.ClassOf(entries[0].key[0]) == codec.String {
		return ""
	}
	for _, e := range entries {
		if _, _, fits := codec.ReadInt(e.key, 0); !fits {
			return uint64(0)
		}
	}
	return int64(0)
}

// decoded returns the document for a value, or nil if it is none. Every part of a document is one.
func decoded(value []byte) any {
	doc, _ := codec.Document(value)
	return doc
}
