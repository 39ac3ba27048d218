package carry

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// A dropped field is a field of an older version that the current one does not read, so that the
// callback of a redaction cannot erase its text. Whose text it is follows from what the callback has
// done around it:
//
//  1. It is the player's, and is removed, if the callback has replaced text in the same struct, or
//     if it is in an event that is about nobody else; see survey.own.
//  2. It is another player's, and stays, if its struct is unchanged and has text in a field from
//     which the callback has erased text elsewhere. That struct names somebody else.
//  3. If every state is being redacted, the text of the game itself is removed. It may be anyone's,
//     and reporting it would block each redaction of an older game.
//  4. Any other is reported by Changes.Left.

// A Role says what a document is to a redaction.
type Role int

const (
	Event Role = iota // an event that the caller has named
	State             // a state that the application has saved
	Copy              // a state that derives from records, in which the player's text is found first
)

// An Older is a document of an older version in a redaction.
type Older struct {
	Role     Role
	All      bool // the callback gets every state of the game
	Stored   []byte
	Redacted []byte // Stored with the changes of the callback
	Seen     []byte // Redacted as the current version reads it

	Assigned [][]byte // the parts of a Copy that derive from no record, and so count as a State

	IsField func(key string) bool // whether a key is the name of a field, rather than data
	Fits    func([]byte) bool     // whether the current version reads a document as Seen
	Place   any                   // for Leftover
}

// IsStruct reports whether d is stored as a struct with named fields.
func (d *Older) IsStruct() bool {
	doc, _ := codec.Document(d.Stored)
	fields, _ := doc.(map[string]any)
	return d.isStruct(fields)
}

// Unseen returns the strings of b that are not in d.Seen, except for the version that package
// keep stores.
func (d *Older) Unseen(b []byte) []string {
	var version []byte
	if at, ok := codec.Lookup(b, 0, patch.MetaKey); ok {
		if at, ok = codec.Lookup(b, at, "version"); ok {
			version, _, _ = codec.ReadString(b, at)
		}
	}
	return slices.DeleteFunc(lostStrings(b, d.Seen), func(text string) bool { return text == string(version) })
}

// A Leftover is a dropped field with text that may be the player's.
type Leftover struct {
	Place any
	Field string
}

// droppedText is what a redaction has found out about dropped fields.
type droppedText struct {
	names   map[string]bool // the fields from which the callback has erased text
	cleared map[string]bool
	common  map[string]bool // cleared text that another player had in the same field and document
	staying []stayingText
	noted   map[[3]string]bool // the members of staying
}

// A stayingText is text that was not removed from a dropped field.
type stayingText struct {
	Leftover
	text     string
	names    []string // the fields of the unchanged structs around it that have text
	harmless bool     // unless it mentions cleared text
}

// ClearDropped returns d.Redacted without the player's text in dropped fields. It removes entire
// fields where it can, because a missing field is zero, whereas not every type can decode an empty
// string.
func (c *Changes) ClearDropped(d Older) ([]byte, error) {
	s := survey{Changes: c, Older: d}
	was, err := codec.Document(d.Stored)
	if err != nil {
		return nil, err
	}
	c.noteNames("", was)
	if len(d.Unseen(d.Redacted)) == 0 {
		return d.Redacted, nil
	}
	seen, err := codec.Document(d.Seen)
	if err == nil {
		s.doc, err = codec.Document(d.Redacted)
	}
	if err != nil {
		return nil, err
	}
	s.seen = stringsOf(seen)
	s.read(was)
	dropped := s.findDropped()
	for _, f := range s.fields {
		if f.owned && slices.Contains(dropped, f) {
			s.remove(f)
		} else if f.owned {
			s.blankParts(f)
		}
	}
	for _, f := range dropped {
		s.prune(f)
		if d.All {
			s.removeIfGames(f)
		}
	}
	s.pruneLabels()
	for _, f := range dropped {
		s.noteStaying(f)
	}
	if !s.edited {
		return d.Redacted, nil
	}
	return appendSorted(nil, s.doc)
}

// Left returns the dropped fields that ClearDropped has left with text that may be the player's.
func (c *Changes) Left() (left []Leftover) {
	d := &c.dropped
	for _, t := range d.staying {
		others := slices.ContainsFunc(t.names, func(name string) bool { return d.names[name] })
		if ((!others && !t.harmless) || d.mentionsCleared(t.text)) && !slices.Contains(left, t.Leftover) {
			left = append(left, t.Leftover)
		}
	}
	return left
}

func (d *droppedText) mentionsCleared(text string) bool {
	for gone := range d.cleared {
		if !d.common[gone] && Mentions(text, gone) {
			return true
		}
	}
	return false
}

// noteNames notes the fields of v that hold a removed string. field is the one that holds v.
func (c *Changes) noteNames(field string, v any) {
	if text, ok := v.(string); ok && c.removed[text] {
		add(&c.dropped.names, field)
	}
	eachEntry(v, func(name string, value any) {
		if c.removed[name] {
			add(&c.dropped.names, keysOf(field))
		}
		if name == "" || reserved(name) {
			name = field
		}
		c.noteNames(name, value)
	})
}

// keysOf returns the name that stands for the keys of the map in a field.
func keysOf(field string) string { return field + "[]" }

// findDropped returns the fields whose text has no effect on what the current version reads. The
// text of the others is merely converted.
func (s *survey) findDropped() (dropped []*field) {
	if len(s.fields) == 0 || s.fitsWith(s.fields, omit) {
		return s.fields
	}
	type group struct {
		name  string
		owned bool
	}
	tried := map[group]bool{}
	for _, first := range s.fields {
		g := group{first.name, first.owned}
		if tried[g] {
			continue
		}
		tried[g] = true
		fields := slices.DeleteFunc(slices.Clone(s.fields), func(f *field) bool { return group{f.name, f.owned} != g })
		if s.fitsWith(fields, omit) || s.fitsWith(fields, blank) || s.fitsWith(fields, misspell) {
			dropped = append(dropped, fields...)
		}
	}
	return dropped
}

// An edit returns the new value of a field, or false to remove the field.
type edit func(v any) (any, bool)

func omit(any) (any, bool) { return nil, false }

func blank(v any) (any, bool) { return mapText(v, func(string) string { return "" }), true }

// misspell changes the text of a value but not its form, for a migration that checks the form of a
// field and then discards it.
func misspell(v any) (any, bool) {
	return mapText(v, func(text string) string {
		if strings.HasPrefix(text, "a") {
			return "b" + text[1:]
		}
		return "a" + text[min(1, len(text)):]
	}), true
}

// mapText applies fn to a string, or to those in a list.
func mapText(v any, fn func(string) string) any {
	switch v := v.(type) {
	case string:
		return fn(v)
	case []any:
		return mapValues(v, func(v any) any { return mapText(v, fn) })
	}
	return v
}

// try edits the fields. It reports whether the result fits, and returns a function that undoes it.
func (s *survey) try(fields []*field, change edit) (fits bool, undo func()) {
	old := make([]any, len(fields))
	for i, f := range fields {
		old[i] = f.in.fields[f.name]
		if v, keep := change(old[i]); keep {
			f.in.fields[f.name] = v
		} else {
			delete(f.in.fields, f.name)
		}
	}
	b, err := appendSorted(nil, s.doc)
	return err == nil && s.Fits(b), func() {
		for i, f := range fields {
			f.in.fields[f.name] = old[i]
		}
	}
}

func (s *survey) fitsWith(fields []*field, change edit) bool {
	fits, undo := s.try(fields, change)
	undo()
	return fits
}

// apply edits a field, unless that would change what the current version reads, or would break a
// reference, which the older version follows.
func (s *survey) apply(f *field, change edit) bool {
	if v, keep := change(f.in.fields[f.name]); keep && equal(v, f.in.fields[f.name]) {
		return false
	}
	broken := brokenReferences(s.doc)
	fits, undo := s.try([]*field{f}, change)
	if !fits || brokenReferences(s.doc) > broken {
		undo()
		return false
	}
	s.edited = true
	left := s.textIn(f.in.fields[f.name])
	for _, text := range f.texts {
		if slices.Contains(left, text) {
			continue
		}
		add(&s.dropped.cleared, text)
		if slices.ContainsFunc(s.fields, func(o *field) bool { return o.name == f.name && s.isOthers(o) && slices.Contains(o.texts, text) }) {
			add(&s.dropped.common, text)
		}
	}
	f.texts = left
	return true
}

func (s *survey) remove(f *field) { _ = s.apply(f, omit) || s.apply(f, blank) }

// removeIfGames removes a field of a struct that the game has only once. A map is left, because its
// keys may tell whose the entries are. The text is not known to be the player's, so it does not
// count as cleared.
func (s *survey) removeIfGames(f *field) {
	if _, isMap := unwrap(f.in.fields[f.name]).(map[string]any); isMap || len(f.texts) == 0 {
		return
	}
	for o := f.in; o != nil; o = o.parent {
		if o.listed || slices.ContainsFunc(s.structs, func(other *object) bool { return other != o && other.typeName() == o.typeName() }) {
			return
		}
	}
	texts := f.texts
	f.texts = nil
	if s.apply(f, omit) {
		s.games = append(s.games, texts...)
	} else {
		f.texts = texts
	}
}

// blankParts empties those strings of a field that a migration drops while it converts the others.
func (s *survey) blankParts(f *field) {
	for _, part := range f.texts {
		s.apply(f, func(v any) (any, bool) { return emptied(v, func(text string) bool { return text == part }), true })
	}
}

// emptied returns v with the string values emptied for which gone returns true.
func emptied(v any, gone func(string) bool) any {
	if text, ok := v.(string); ok && gone(text) {
		return ""
	}
	return mapValues(v, func(v any) any { return emptied(v, gone) })
}

func (s *survey) isOthers(f *field) bool {
	return !f.owned && slices.ContainsFunc(f.in.names(), func(name string) bool { return s.dropped.names[name] })
}

// prune removes from a field the entries whose keys the redaction has replaced, and the text that
// has proved to be the player's elsewhere.
func (s *survey) prune(f *field) {
	if len(f.texts) == 0 || s.isOthers(f) {
		return
	}
	gone := func(v any) bool {
		text, _ := v.(string)
		return s.dropped.cleared[text] && !s.dropped.common[text]
	}
	if !slices.ContainsFunc(f.texts, func(text string) bool { return !gone(text) }) {
		s.remove(f)
		return
	}
	var pruned any
	switch v := f.in.fields[f.name].(type) {
	case map[string]any:
		was, known := f.was.(map[string]any)
		rest := maps.Clone(v)
		maps.DeleteFunc(rest, func(key string, v any) bool {
			_, had := was[key]
			return (known && !had) || gone(key) || gone(v)
		})
		pruned = rest
	default:
		pruned = emptied(v, func(text string) bool { return gone(text) })
	}
	s.apply(f, func(any) (any, bool) { return pruned, true })
}

// pruneLabels removes the labels that an older version of package keep has made from cleared text.
func (s *survey) pruneLabels() {
	root, _ := s.doc.(map[string]any)
	meta, _ := root[patch.MetaKey].(map[string]any)
	labels, _ := meta["labels"].([]any)
	rest := slices.DeleteFunc(slices.Clone(labels), func(label any) bool {
		text, _ := label.(string)
		return !s.seen[text] && (s.dropped.mentionsCleared(text) || slices.ContainsFunc(s.games, func(gone string) bool { return Mentions(text, gone) }))
	})
	if len(rest) < len(labels) {
		meta["labels"], s.edited = rest, true
	}
}

// isAssigned reports whether some text of a field is in Older.Assigned.
func (s *survey) isAssigned(f *field) bool {
	return slices.ContainsFunc(s.Assigned, func(b []byte) bool {
		assigned := stringsOf(decoded(b))
		return slices.ContainsFunc(f.texts, func(text string) bool { return assigned[text] })
	})
}

func (s *survey) noteStaying(f *field) {
	t := stayingText{Leftover: Leftover{s.Place, f.name}, harmless: s.Role == Copy && !f.owned && !s.isAssigned(f)}
	if !f.owned {
		t.names = append(f.in.names(), keysOf(f.name))
	}
	why := strings.Join(t.names, " ")
	if t.harmless {
		why += "?"
	}
	for _, t.text = range f.texts {
		if key := [3]string{f.name, t.text, why}; !s.dropped.noted[key] {
			add(&s.dropped.noted, key)
			s.dropped.staying = append(s.dropped.staying, t)
		}
	}
}

// brokenReferences counts the references in a document of package keep whose target is missing.
func brokenReferences(doc any) (broken int) {
	objects := map[any]any{int64(0): doc}
	var references []map[string]any
	var visit func(any)
	visit = func(v any) {
		if fields, ok := v.(map[string]any); ok {
			if id, ok := fields[patch.IDKey].(int64); ok {
				objects[id] = v
			}
			if _, ok := fields["$ref"].(int64); ok {
				references = append(references, fields)
			}
			maps.Copy(objects, entries(fields[objectsKey]))
		}
		eachEntry(v, func(_ string, child any) { visit(child) })
	}
	visit(doc)
	for _, ref := range references {
		v, found := objects[ref["$ref"]]
		steps, _ := ref["$at"].([]any)
		for i := 0; found && i < len(steps); i++ {
			in := entries(v)
			if wrapped, ok := in[patch.ValueKey]; ok {
				in = entries(wrapped)
			}
			switch step := steps[i].(type) {
			case int64:
				v, found = in[int(step)]
			case string:
				v, found = in[step]
			}
		}
		if !found {
			broken++
		}
	}
	return broken
}

func add[K comparable](set *map[K]bool, key K) {
	if *set == nil {
		*set = map[K]bool{}
	}
	(*set)[key] = true
}

func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
