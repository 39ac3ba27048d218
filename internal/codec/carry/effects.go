package carry

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Effects tells the changes of a state that are made of the erased data from the side effects of
// erasing it: a name that sorts differently can give another player other cards. It is shown the
// states oldest first. A change is made of the data if:
//
//  1. It is text, or a key, that differs only in forms of the erased text; see madeOf.
//  2. It was accepted before in the same field, or in any field if it is text.
//  3. The edited move has made it in a single value next to such text or under such a key, as with a
//     hash of the name. The top level of a state does not count, because it belongs to all players.
//  4. It follows from an edit of something other than text: the edited move has changed its field, or
//     no text was erased at all. That never covers the other entries of a map in which a key changes.
//
// All else is a side effect. Paths have only the names of fields, because other keys are data.
type Effects struct {
	SelfCoded bool // equal values may have different binary forms

	isField  func(key string) bool
	erased   map[string]string  // the erased text, with its replacement
	accepted map[[3]string]bool // the changes of rule 2: the field, and both encoded values
	free     map[string]bool    // the fields of rule 4
	changed  map[string]bool

	edited     bool // the current record has lost something
	opaque     bool // that was not only text
	everOpaque bool
}

// NewEffects returns an Effects. isField reports whether a key of a state names a field.
func NewEffects(isField func(key string) bool) *Effects {
	return &Effects{
		isField:  isField,
		erased:   map[string]string{},
		accepted: map[[3]string]bool{},
		free:     map[string]bool{},
		changed:  map[string]bool{},
	}
}

// Next advances to a record. payload is zero if it is not edited, and metadata is what it has lost.
func (e *Effects) Next(payload Pair, metadata map[string]string) {
	e.edited = len(metadata) > 0 || !bytes.Equal(payload.Before, payload.After)
	e.opaque = false
	if !e.edited {
		return
	}
	edit := NewHistory(e.isField)
	edit.Next(payload)
	maps.Copy(e.erased, metadata)
	maps.Copy(e.erased, edit.removed)
	e.opaque = edit.opaque
	e.everOpaque = e.everOpaque || edit.opaque
}

// Accept notes the changes in a state that no move has computed. If decided is set, the application
// has made them, and those that are not made of the erased text may have any effect on their fields.
func (e *Effects) Accept(p Pair, decided bool) {
	j := judgment{Effects: e, acceptsAll: true, frees: decided}
	j.state(p)
}

// Judge returns the paths of the side effects in the state after a move, in order.
func (e *Effects) Judge(p Pair) []string {
	j := judgment{Effects: e, frees: e.opaque}
	j.state(p)
	return sorted(j.side)
}

// AsPlayed returns p.After without its side effects. It fails if a value that it would restore may
// contain the erased text in a form that it cannot replace.
func (e *Effects) AsPlayed(p Pair) ([]byte, error) {
	j := judgment{Effects: e, frees: e.opaque, restores: true}
	state := j.state(p)
	return state, j.err
}

// Changed returns the paths of all changes that were accepted, in order.
func (e *Effects) Changed() []string { return sorted(e.changed) }

// A judgment reads one state with and without the redaction. It skips equal parts without decoding.
type judgment struct {
	*Effects
	acceptsAll bool
	frees      bool // an accepted change frees its field
	restores   bool // the methods return the value without side effects

	before []byte
	words  map[string]int // of before, once they are needed
	side   map[string]bool
	err    error // why a value cannot be restored
}

// A spot is where a value is in a state.
type spot struct {
	path    string
	owned   bool // as in rule 3
	foreign bool // in another entry of a map in which a key changes
}

func (j *judgment) state(p Pair) []byte {
	if len(p.Before) == 0 || len(p.After) == 0 {
		return p.After
	}
	j.before = p.Before
	return j.value(p.Before, p.After, spot{path: root})
}

const root = "State"

// value judges two encoded values. One is nil if its map lacks it.
func (j *judgment) value(was, now []byte, at spot) []byte {
	if bytes.Equal(was, now) {
		return now
	}
	switch {
	case bothAre(codec.Map, was, now):
		return j.entries(was, now, at)
	case bothAre(codec.Array, was, now):
		return j.elements(was, now, at)
	case j.SelfCoded && bothAre(codec.Binary, was, now), j.isForm(was, now):
		j.changed[at.path] = true
		return now
	}
	return j.other(was, now, at)
}

// other judges a change that rule 1 does not cover.
func (j *judgment) other(was, now []byte, at spot) []byte {
	change := [3]string{at.path, string(was), string(now)}
	if bothAre(codec.String, was, now) {
		change[0] = ""
	}
	followsNumber := j.opaque || j.free[at.path] || (j.everOpaque && len(j.erased) == 0)
	switch {
	case j.accepted[change]:
	case j.acceptsAll, j.edited && at.owned, followsNumber && !at.foreign:
		j.accepted[change] = true
		j.free[at.path] = j.free[at.path] || j.frees
	default:
		add(&j.side, at.path)
		return j.withoutErased(was, at)
	}
	j.changed[at.path] = true
	return now
}

// withoutErased returns a restored value with the mentions of the erased text replaced.
func (j *judgment) withoutErased(was []byte, at spot) []byte {
	if !j.restores || was == nil {
		return was
	}
	w := walk{History: &History{isField: j.isField, removed: j.erased}}
	b, err := appendSorted(nil, w.replaceAll(decoded(was), nil))
	hasForm := func(text string) bool { return !j.isField(text) && w.Resembles(text) }
	if err != nil || w.err != nil || slices.ContainsFunc(Gained(nil, b), hasForm) {
		j.err = fmt.Errorf("%s %w", at.path, errResembles)
	}
	return b
}

// elements judges two lists.
func (j *judgment) elements(was, now []byte, at spot) []byte {
	at.owned = false
	a, b := partsOf(was), partsOf(now)
	if len(a) != len(b) {
		if slices.EqualFunc(slices.DeleteFunc(a, j.hasErased), slices.DeleteFunc(b, j.hasReplacement), bytes.Equal) {
			j.changed[at.path] = true
			return now
		}
		return j.other(was, now, at)
	}
	for i := range a {
		b[i] = j.value(a[i], b[i], at)
	}
	if !j.restores {
		return now
	}
	return append(codec.AppendArray(nil, len(b)), bytes.Join(b, nil)...)
}

// An entry is a key and its value, without and with the redaction. A side that lacks it is nil.
type entry struct{ key, renamed, was, now []byte }

// entries judges two maps or structs.
func (j *judgment) entries(was, now []byte, at spot) []byte {
	all, rekeyed := j.match(partsOf(was), partsOf(now))
	hasForm := func(e entry) bool { return j.isName(e.key) && !bytes.Equal(e.was, e.now) && j.isForm(e.was, e.now) }
	owned := at.owned || (j.edited && at.path != root && slices.ContainsFunc(all, hasForm))
	var result [][]byte
	for _, e := range all {
		key, value := e.renamed, e.now
		if key == nil {
			key = e.key
		}
		switch inner := (spot{at.path, false, at.foreign}); {
		case e.key != nil && e.renamed != nil && !bytes.Equal(e.key, e.renamed):
			j.changed[at.path] = true
			inner.owned = true
			value = j.value(e.was, e.now, inner)
		case bytes.Equal(e.was, e.now):
		case j.isName(key):
			inner.path += "." + textOf(key)
			inner.owned = owned
			value = j.value(e.was, e.now, inner)
		case e.key != nil && e.renamed != nil:
			inner.foreign = inner.foreign || rekeyed
			value = j.value(e.was, e.now, inner)
		case e.renamed == nil && j.mayVanish(e, all):
			j.changed[at.path] = true
		default:
			value = j.other(e.was, e.now, inner)
			if j.restores && e.renamed == nil && value != nil && j.hasErased(key) { // See mayVanish.
				j.err = fmt.Errorf("%s %w", at.path, errCollides)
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
		return j.everOpaque
	case exactly:
		return j.folded(textOf(was)) == j.folded(textOf(now))
	}
	return j.isForm(was, now)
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
	_, err := strconv.Atoi(name)
	return name != "" && err != nil && (reserved(name) || j.isField(name))
}

// bothAre reports whether each of two encoded values has the given class, or is nil or missing.
func bothAre(class codec.Class, a, b []byte) bool {
	fits := func(v []byte) bool { return isNil(v) || codec.ClassOf(v[0]) == class }
	return fits(a) && fits(b)
}

func isNil(v []byte) bool { return len(v) == 0 || v[0] == 0xc0 }

// partsOf returns the encoded elements of a list, or the keys and values of a map in turn.
func partsOf(v []byte) [][]byte {
	if isNil(v) {
		return nil
	}
	n, i, isList := codec.ReadArray(v, 0)
	if !isList {
		n, i, _ = codec.ReadMap(v, 0)
		n *= 2
	}
	parts := make([][]byte, n)
	for k := range parts {
		end := codec.Skip(v, i, 1)
		parts[k] = v[i:end]
		i = end
	}
	return parts
}

// textOf returns the content of an encoded string or binary value, and "" for all others.
func textOf(v []byte) string {
	if isNil(v) {
		return ""
	}
	text, _, _ := codec.ReadString(v, 0)
	binary, _, _ := codec.ReadBytes(v, 0)
	return cmp.Or(string(text), string(binary))
}
