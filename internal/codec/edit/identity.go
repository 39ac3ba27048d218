package edit

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// identity returns what tells the element or pointer at p from another that may take its place,
// such as the next player after one has left. It omits what ordinary moves change, or a busy game
// could never be repaired.
func (d document) identity(p place) []string {
	inList := d.class(p.parent) == codec.Array
	if p.start == p.end || d.class(p.parent) == codec.Binary || (!inList && !(d.graph && d.has(p.start, refKey))) {
		return nil
	}
	object, _, err := d.content(p)
	if err != nil || len(object.owners) > len(p.owners) { // It has a lasting ID.
		return nil
	}
	m, known := d.traits[object.start]
	if !known {
		m = d.traitsOf(object.start)
		d.traits[object.start] = m
	}
	if n, _ := d.header(p.parent); inList && !m.named {
		return slices.Sorted(slices.Values(slices.Concat(m.texts, []string{strconv.Itoa(n)})))
	}
	return m.texts
}

// traits are the values by which an object is recognized.
type traits struct {
	texts []string // sorted
	named bool     // they are its ID and name
}

// maxTraitBytes is the size above which traits are hashed, because every path through the object
// repeats them.
const maxTraitBytes = 1 << 10

func (d document) traitsOf(i int) (m traits) {
	for name, c := range d.children(i) {
		name = fieldName(name)
		if strings.EqualFold(name, "id") || strings.EqualFold(name, "name") {
			m.texts = append(m.texts, name+string(d.value(c)))
		}
	}
	m.named = m.texts != nil
	if !m.named {
		m.texts = d.labels(i)
	}
	slices.Sort(m.texts)
	if all := strings.Join(m.texts, " "); len(all) > maxTraitBytes {
		m.texts = []string{fmt.Sprintf("%x", sha256.Sum256([]byte(all)))}
	}
	return m
}

// labels returns the strings and IDs in the map at i and in its nested maps.
func (d document) labels(i int) (texts []string) {
	if d.class(i) != codec.Map {
		return nil
	}
	for name, c := range d.children(i) {
		name = fieldName(name)
		isID := name == "id" || strings.HasSuffix(name, "ID") || strings.HasSuffix(name, "Id") || strings.HasSuffix(name, "_id")
		if isID || d.class(c.start) == codec.String {
			texts = append(texts, name+string(d.value(c)))
		} else if name != patch.MetaKey {
			texts = append(texts, d.labels(c.start)...)
		}
	}
	return texts
}

// fieldName removes the number from the stored name of a Protocol Buffers field.
func fieldName(stored string) string {
	name, _, _ := strings.Cut(stored, "#")
	return name
}
