package carry

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// Effects tells the changes of a state that are made of the erased data from the side effects of
// erasing it: a name that sorts differently can give another player other cards. It is shown the
// states oldest first. A change is made of the data if:
//
//  1. It is text, or a key, that differs only in forms of the erased text; see madeOf.
//  2. An edited payload has the same change, as when Apply copies a number. Or a state that no move
//     has computed has it in the same field, or in any field if it is text. A flag or a number
//     that a payload changes counts only in a field of the same name; see mayCoincide.
//  3. It divides an entry between an erased key and its replacement, as when only some records change.
//
// Rule 1 does not cover text that gains or loses another player's name; see changesKept.
// All else is a side effect. Paths have only the names of fields, because other keys are data.
type Effects struct {
	Same func(a, b []byte) bool // compares two states whose equal values may have different bytes; may be nil
	Kept func() []string        // the text that the moves still have after the redaction; may be nil

	isField  func(key string) bool
	erased   map[string]string  // the erased text, with its replacement
	encoded  []*Effects         // for each of encodings, one that has only the erased text, in that form
	accepted map[[3]string]bool // the changes of rule 2: the field, and both encoded values
	changed  map[string]bool
	forms    map[[2]string]bool // the short pairs that rule 1 has accepted, which most states repeat
	keys     map[[2]string]bool // likewise for the keys that are exact replacements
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
		changed:  map[string]bool{},
		forms:    map[[2]string]bool{},
		keys:     map[[2]string]bool{},
	}
}

// Next advances to a record. payload is zero if it is not edited, and metadata is what it has lost.
func (e *Effects) Next(payload Pair, metadata map[string]string) {
	if len(metadata) == 0 && bytes.Equal(payload.Before, payload.After) {
		return
	}
	edit := NewHistory(e.isField)
	edit.Next(payload)
	e.erase(metadata)
	e.erase(edit.removed)
	if edit.opaque {
		j := judgment{Effects: e, acceptsAll: true, inEvent: true}
		changed := maps.Clone(e.changed)
		j.state(payload)
		e.changed = changed
	}
}

// Accept notes the changes in a state that no move has computed.
func (e *Effects) Accept(p Pair) {
	j := judgment{Effects: e, acceptsAll: true}
	j.state(p)
}

// Judge returns the paths of the side effects in the state after a move, in order.
func (e *Effects) Judge(p Pair) []string {
	j := judgment{Effects: e}
	j.state(p)
	return sorted(j.side)
}

// AsPlayed returns p.After without its side effects, and their paths. It fails if a value that it
// would restore may contain the erased text in a form that it cannot replace.
func (e *Effects) AsPlayed(p Pair) ([]byte, []string, error) {
	j := judgment{Effects: e, restores: true}
	state := j.state(p)
	return state, sorted(j.side), j.err
}

// Changed returns the paths of all changes that were accepted, in order.
func (e *Effects) Changed() []string { return sorted(e.changed) }

// A judgment reads one state with and without the redaction. It skips equal parts without decoding.
type judgment struct {
	*Effects
	acceptsAll bool
	inEvent    bool // the changes count in other fields too
	restores   bool // the methods return the value without side effects

	before, after []byte
	words         map[string]int // of before, once they are needed
	side          map[string]bool
	err           error // why a value cannot be restored
}

// A spot is where a value is in a state.
type spot struct {
	path    string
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
	case j.Same != nil && isReordered(was, now) && j.Same(j.after, bytes.ReplaceAll(j.after, now, was)):
		return now
	}
	return j.other(was, now, at)
}

// other judges a change that rule 1 does not cover.
func (j *judgment) other(was, now []byte, at spot) []byte {
	anywhere := [3]string{"", unlessZero(was), unlessZero(now)}
	change, copied := anywhere, anywhere
	if !bothAre(codec.String, was, now) {
		if mayCoincide(was) && mayCoincide(now) {
			copied[0] = "." + at.path[strings.LastIndexByte(at.path, '.')+1:]
		}
		change[0] = at.path
	}
	if j.inEvent {
		change = copied
	}
	switch {
	case j.accepted[change], j.accepted[copied] && !at.foreign:
	case j.acceptsAll:
		j.accepted[change] = true
	default:
		add(&j.side, at.path)
		return j.withoutErased(was, at)
	}
	j.changed[at.path] = true
	return now
}

// mayCoincide reports whether an encoded value has only flags and numbers. A result, a seat or a prize
// can change in the same way by chance, so an equal change of such a value does not show a copy.
func mayCoincide(v []byte) bool {
	if isNil(v) {
		return true
	}
	class := codec.ClassOf(v[0])
	if class != codec.Array && class != codec.Map {
		value := reflect.ValueOf(decoded(v))
		return value.Kind() == reflect.Bool || value.CanInt() || value.CanUint() || value.CanFloat()
	}
	for i, part := range partsOf(v) {
		if isKey := class == codec.Map && i%2 == 0; !isKey && !mayCoincide(part) {
			return false
		}
	}
	return true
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
	a, b := partsOf(was), partsOf(now)
	if len(a) != len(b) {
		if j.explainsLength(a, b) {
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

// explainsLength reports whether two lists of words differ in length only because erased text has
// more or fewer words than its replacement. Otherwise a player may have joined or left.
func (j *judgment) explainsLength(a, b [][]byte) bool {
	for from, to := range j.erased {
		lost, gained := strings.Fields(from), strings.Fields(to)
		if len(gained) == 0 && (len(lost) < 2 || len(a) != len(lost)) {
			continue
		}
		var replaced [][]byte
		for rest := a; len(rest) > 0; {
			if len(lost) == 0 || !slices.EqualFunc(rest[:min(len(lost), len(rest))], lost, isText) {
				replaced, rest = append(replaced, rest[0]), rest[1:]
				continue
			}
			for _, word := range gained {
				replaced = append(replaced, codec.AppendString(nil, word))
			}
			rest = rest[len(lost):]
		}
		if slices.EqualFunc(replaced, b, bytes.Equal) {
			return true
		}
	}
	return false
}

func isText(v []byte, text string) bool { return textOf(v) == text }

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
