package carry

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Effects tells the changes of a state that are made of the erased data from the side effects of
// erasing it: a name that sorts differently can give another player other cards. It is shown the
// states oldest first. A change is made of the data if:
//
//  1. It is text, or a key, that differs only in forms of the erased text; see madeOf.
//  2. It was accepted before in the same field, or in any field if it is text.
//  3. The edited move has made it in a single value next to such text or under such a key, as with a
//     hash of the name. The top level of a state does not count, because it belongs to all players. For
//     the same reason, a number counts only in an element of a list or a map.
//  4. It follows from an edit of something other than text: it is the same change, or the edited move
//     has changed its field, or no text was erased at all. That never covers the other entries of a map
//     in which a key changes, or the lists and maps that a move changes after it has lost text too.
//  5. It divides an entry between an erased key and its replacement, as when only some records change.
//
// Rules 1 and 3 do not cover text that gains or loses another player's name; see changesKept.
// All else is a side effect. Paths have only the names of fields, because other keys are data.
type Effects struct {
	SelfCoded bool            // equal values may have different binary forms
	Kept      func() []string // the text that the moves still have after the redaction; may be nil

	isField  func(key string) bool
	erased   map[string]string  // the erased text, with its replacement
	encoded  []*Effects         // for each of encodings, one that has only the erased text, in that form
	accepted map[[3]string]bool // the changes of rule 2: the field, and both encoded values
	free     map[string]bool    // the fields of rule 4
	changed  map[string]bool
	forms    map[[2]string]bool // the short pairs that rule 1 has accepted, which most states repeat
	keys     map[[2]string]bool // likewise for the keys that are exact replacements

	edited     bool // the current record has lost something
	opaque     bool // that was not only text
	mixed      bool // its payload has lost both
	everOpaque bool
}

// NewEffects returns an Effects. isField reports whether a key of a state names a field.
func NewEffects(isField func(key string) bool) *Effects {
	var encoded []*Effects
	for range encodings {
		encoded = append(encoded, &Effects{erased: map[string]string{}})
	}
	return &Effects{
		isField:  isField,
		encoded:  encoded,
		erased:   map[string]string{},
		accepted: map[[3]string]bool{},
		free:     map[string]bool{},
		changed:  map[string]bool{},
		forms:    map[[2]string]bool{},
		keys:     map[[2]string]bool{},
	}
}

// Next advances to a record. payload is zero if it is not edited, and metadata is what it has lost.
func (e *Effects) Next(payload Pair, metadata map[string]string) {
	e.edited = len(metadata) > 0 || !bytes.Equal(payload.Before, payload.After)
	e.opaque = false
	e.mixed = false
	if !e.edited {
		return
	}
	edit := NewHistory(e.isField)
	edit.Next(payload)
	e.erase(metadata)
	e.erase(edit.removed)
	e.opaque = edit.opaque
	e.everOpaque = e.everOpaque || edit.opaque
	e.mixed = edit.opaque && len(edit.removed) > 0
	if edit.opaque {
		j := judgment{Effects: e, acceptsAll: true, inEvent: true}
		changed := maps.Clone(e.changed)
		j.state(payload)
		e.changed = changed
	}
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

// AsPlayed returns p.After without its side effects, and their paths. It fails if a value that it
// would restore may contain the erased text in a form that it cannot replace.
func (e *Effects) AsPlayed(p Pair) ([]byte, []string, error) {
	j := judgment{Effects: e, frees: e.opaque, restores: true}
	state := j.state(p)
	return state, sorted(j.side), j.err
}

// Changed returns the paths of all changes that were accepted, in order.
func (e *Effects) Changed() []string { return sorted(e.changed) }

// A judgment reads one state with and without the redaction. It skips equal parts without decoding.
type judgment struct {
	*Effects
	acceptsAll bool
	inEvent    bool // the changes count in any field
	frees      bool // an accepted change frees its field
	restores   bool // the methods return the value without side effects

	before, after []byte
	words         map[string]int // of before, once they are needed
	side          map[string]bool
	err           error // why a value cannot be restored
}

// A spot is where a value is in a state.
type spot struct {
	path    string
	owned   bool // as in rule 3
	listed  bool // in a list or a map
	foreign bool // in another entry of a map in which a key changes
}

func (j *judgment) state(p Pair) []byte {
	if len(p.Before) == 0 || len(p.After) == 0 {
		return p.After
	}
	j.before, j.after = p.Before, p.After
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
	case j.isForm(was, now):
		j.changed[at.path] = true
		return now
	case j.SelfCoded && isReordered(was, now):
		return now
	}
	return j.other(was, now, at)
}

// other judges a change that rule 1 does not cover.
func (j *judgment) other(was, now []byte, at spot) []byte {
	anywhere := [3]string{"", unlessZero(was), unlessZero(now)}
	change := anywhere
	if !j.inEvent && !bothAre(codec.String, was, now) {
		change[0] = at.path
	}
	byEditedMove := j.opaque && !(j.mixed && at.listed)
	followsNumber := byEditedMove || j.free[at.path] || (j.everOpaque && len(j.erased) == 0)
	ownValue := j.edited && at.owned && (at.listed || bothAre(codec.String, was, now) || bothAre(codec.Binary, was, now))
	switch {
	case j.accepted[change], j.accepted[anywhere] && !at.foreign:
	case j.acceptsAll, followsNumber && !at.foreign, ownValue && !j.changesKept(textOf(was), textOf(now)):
		j.accepted[change] = true
	default:
		add(&j.side, at.path)
		return j.withoutErased(was, at)
	}
	j.free[at.path] = j.free[at.path] || j.frees
	j.changed[at.path] = true
	return now
}

// unlessZero returns an encoded value, or "" if it is nil or 0, which a struct may omit.
func unlessZero(v []byte) string {
	if isNil(v) || v[0] == 0 {
		return ""
	}
	return string(v)
}

// isReordered reports whether two binary values have the same bytes in any order.
func isReordered(a, b []byte) bool {
	return bothAre(codec.Binary, a, b) && bytes.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// withoutErased returns a restored value with the mentions of the erased text replaced.
func (j *judgment) withoutErased(was []byte, at spot) []byte {
	if !j.restores || was == nil {
		return was
	}
	w := walk{History: &History{isField: j.isField, removed: j.erased}}
	b, err := appendSorted(nil, w.replaceAll(decoded(was), nil))
	hasForm := func(text string) bool { return !j.isField(text) && w.Resembles(j.withoutKept(text)) }
	if err != nil || w.err != nil || slices.ContainsFunc(Gained(nil, b), hasForm) {
		j.err = fmt.Errorf("%s %w", at.path, errResembles)
	}
	return b
}

// elements judges two lists.
func (j *judgment) elements(was, now []byte, at spot) []byte {
	at.owned = false
	at.listed = true
	a, b := partsOf(was), partsOf(now)
	if len(a) != len(b) {
		if slices.ContainsFunc(j.encoded, func(e *Effects) bool { return e.explainsLength(partsOf(was), partsOf(now)) }) {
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

// explainsLength reports whether two lists differ only in elements with erased text: an empty name
// may be skipped, and a set may merge two. Otherwise a player has joined or left. It modifies both.
func (e *Effects) explainsLength(a, b [][]byte) bool {
	skipped := slices.ContainsFunc(a, e.hasCleared)
	explained := slices.ContainsFunc(a, e.hasErased) && (skipped || slices.ContainsFunc(b, e.hasReplacement))
	return explained && slices.EqualFunc(slices.DeleteFunc(a, e.hasErased), slices.DeleteFunc(b, e.hasReplacement), bytes.Equal)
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
