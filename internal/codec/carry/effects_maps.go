package carry

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// An entry is a key and its value, without and with the redaction. A side that lacks it is nil.
type entry struct{ key, renamed, was, now []byte }

// entries judges two maps or structs.
func (j *judgment) entries(was, now []byte, at spot) []byte {
	all, rekeyed := j.match(partsOf(was), partsOf(now))
	var result [][]byte
	for _, e := range all {
		key, value := e.renamed, e.now
		if key == nil {
			key = e.key
		}
		switch inner := (spot{path: at.path, foreign: at.foreign}); {
		case e.key != nil && e.renamed != nil && !bytes.Equal(e.key, e.renamed):
			j.changed[at.path] = true
			value = j.value(e.was, e.now, inner)
		case bytes.Equal(e.was, e.now):
		case j.isName(key):
			inner.path += "." + textOf(key)
			value = j.value(e.was, e.now, inner)
		case j.isDivided(e, all):
			j.changed[at.path] = true
		case e.key != nil && e.renamed != nil:
			inner.foreign = inner.foreign || rekeyed
			value = j.value(e.was, e.now, inner)
		case e.renamed == nil && j.mayVanish(e, all):
			j.changed[at.path] = true
		default:
			value = j.other(e.was, e.now, inner)
			if j.restores && e.renamed == nil && value != nil && j.hasErased(key) { // See mayVanish.
				j.err = fmt.Errorf("%s %w", at.path, ErrCollides)
			}
		}
		if j.restores && value != nil {
			result = append(result, key, value)
		}
	}
	if !j.restores {
		return now
	}
	return append(codec.AppendMap(nil, len(result)/2), bytes.Join(result, nil)...)
}

// match pairs the keys and values of two maps. rekeyed reports whether a key has become another one.
func (j *judgment) match(was, now [][]byte) (all []entry, rekeyed bool) {
	all = make([]entry, 0, len(was)/2)
	for len(was) > 0 && len(now) > 0 && bytes.Equal(was[0], now[0]) {
		all = append(all, entry{was[0], now[0], was[1], now[1]})
		was, now = was[2:], now[2:]
	}
	gained := map[string][]byte{}
	for i := 0; i < len(now); i += 2 {
		gained[string(now[i])] = now[i+1]
	}
	var lost []int
	for i := 0; i < len(was); i += 2 {
		e := entry{key: was[i], was: was[i+1], now: gained[string(was[i])]}
		delete(gained, string(e.key))
		if e.now != nil {
			e.renamed = e.key
		} else if !j.isName(e.key) || j.hasErased(e.key) {
			lost = append(lost, len(all))
		}
		all = append(all, e)
	}
	keys := sorted(gained)
	for _, n := range lost {
		e := &all[n]
		i := slices.IndexFunc(keys, func(key string) bool { return j.isKeyFor(e.key, []byte(key), true) })
		if i < 0 {
			i = slices.IndexFunc(keys, func(key string) bool { return j.isKeyFor(e.key, []byte(key), false) })
		}
		if i >= 0 {
			e.renamed = []byte(keys[i])
			e.now = gained[keys[i]]
			keys = slices.Delete(keys, i, i+1)
			rekeyed = true
		}
	}
	for _, key := range keys {
		all = append(all, entry{renamed: []byte(key), now: gained[key]})
	}
	return all, rekeyed
}

// isKeyFor reports whether the redaction may have turned the key was into now. If exactly is set,
// only the replacement of erased text counts.
func (j *judgment) isKeyFor(was, now []byte, exactly bool) bool {
	switch {
	case !bothAre(codec.String, was, now):
		return j.acceptsAll
	case exactly:
		pair := [2]string{string(was), string(now)}
		if !j.keys[pair] && j.folded(textOf(was)) == j.folded(textOf(now)) {
			j.keys[pair] = true
		}
		return j.keys[pair]
	}
	return j.isForm(was, now)
}

// isDivided reports whether e is one of the two entries of rule 3.
func (j *judgment) isDivided(e entry, all []entry) bool {
	divides := func(old, added entry) bool {
		stays := old.key != nil && bytes.Equal(old.key, old.renamed)
		return stays && added.key == nil && j.hasErased(old.key) && j.isKeyFor(old.key, added.renamed, true)
	}
	return slices.ContainsFunc(all, func(other entry) bool { return divides(e, other) || divides(other, e) })
}

// mayVanish reports whether a map may lose e: its key is erased, and it has not been merged with
// another entry that has a different value.
func (j *judgment) mayVanish(e entry, all []entry) bool {
	collides := func(other entry) bool {
		return other.renamed != nil && j.isKeyFor(e.key, other.renamed, true) && !bytes.Equal(other.was, e.was)
	}
	return j.hasErased(e.key) && !slices.ContainsFunc(all, collides)
}

// isName reports whether an encoded key names a field.
func (j *judgment) isName(key []byte) bool {
	name := textOf(key)
	isNumber := strings.Trim(name, "0123456789") == "" // A schema has the lengths of arrays.
	return !isNumber && (reserved(name) || j.isField(name))
}
