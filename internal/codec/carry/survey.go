package carry

import (
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// objectsKey is the key under which a document of package keep has its detached objects.
const objectsKey = "$objects"

// reserved reports whether a key belongs to the encoding, like "$type" and "$ref". A key of the
// application that starts with "$" is stored with a second one.
func reserved(key string) bool { return strings.HasPrefix(key, "$") && !strings.HasPrefix(key, "$$") }

// holdsData reports whether the value under a key comes from the application.
func holdsData(key string) bool { return !reserved(key) || key == patch.ValueKey || key == objectsKey }

// A survey finds the fields of an older document that have text that the current version does not
// show, and determines which of them are the player's.
type survey struct {
	*Changes
	Older
	doc    any             // Older.Redacted
	seen   map[string]bool // the strings of Older.Seen
	edited bool            // doc has changed
	games  []string        // the text that removeIfGames has removed

	structs []*object // each before those within it
	fields  []*field
	several bool // the callback has changed one value, and left another like it
}

// An object is a struct in a document.
type object struct {
	fields map[string]any
	parent *object // nil for the outermost
	listed bool    // a list or a map lies between it and its parent
	key    string  // if it lies under a map key that the callback has left, keysOf that map's field

	effect            // on all that it contains
	replaced []string // the fields whose own text the callback has changed
	kept     []string // the fields whose own text the callback has seen and left

	owned, wholly bool // it is the player's; so is everything in its lists and maps
}

// An effect says what the callback has done to a value.
type effect struct {
	changed bool // in any way
	erased  bool // some text is gone
	keeps   bool // some text that the callback has seen is still there
}

func (e *effect) merge(other effect) {
	*e = effect{e.changed || other.changed, e.erased || other.erased, e.keeps || other.keeps}
}

// A field has text that is not in Older.Seen.
type field struct {
	in    *object
	name  string
	was   any // its value in Older.Stored
	texts []string
	owned bool
}

// read fills in s.structs and s.fields. was is Older.Stored.
func (s *survey) read(was any) {
	s.visit(s.doc, was, nil, position{})
	ways := map[string][]string{} // the different sets of replaced fields, by type
	for _, o := range s.structs {
		if way, t := strings.Join(o.replaced, " "), o.typeName(); way != "" && !slices.Contains(ways[t], way) {
			ways[t] = append(ways[t], way)
		}
	}
	for _, o := range s.structs {
		s.several = s.several || (!o.changed && len(ways[o.typeName()]) > 0)
	}
	for _, o := range s.structs {
		s.own(o, len(ways[o.typeName()]) == 1)
	}
	for _, f := range s.fields {
		f.owned = f.in.wholly || (f.in.owned && entries(unwrap(f.in.fields[f.name])) == nil)
	}
}

// own decides whether o is the player's. alike means that the callback has replaced the same fields
// in all structs of this type that it has changed. Otherwise some of them only mention the player.
func (s *survey) own(o *object, alike bool) {
	switch p := o.parent; {
	case p == nil && s.Role == Event && !s.several, p != nil && p.wholly:
		o.owned, o.wholly = true, true
	case p == nil: // The game belongs to all of its players.
		o.owned = o.erased && !o.keeps
	case o.erased && !o.keeps:
		o.owned, o.wholly = true, true
	default:
		o.owned = (len(o.replaced) > 0 && alike) || (p.owned && !o.listed && !o.keeps)
	}
}

// typeName identifies the type of o by its fields.
func (o *object) typeName() string {
	return strings.Join(slices.DeleteFunc(sorted(o.fields), reserved), " ")
}

// names returns the fields in which o and the unchanged structs around it may name another player.
func (o *object) names() (names []string) {
	for ; o != nil && !o.changed; o = o.parent {
		if o.parent != nil && o.parent.owned && o.parent.parent != nil {
			return nil // It is a part of the player.
		}
		names = append(names, o.kept...)
		if o.key != "" {
			names = append(names, o.key)
		}
	}
	return names
}

// A position says how a value is reached from the struct around it.
type position struct {
	field  string
	listed bool
	key    string // see object.key
	fresh  bool   // it lies under a key or in an element that the callback has made
}

// visit compares a value of s.doc with its stored form, and collects the structs in it.
func (s *survey) visit(now, was any, in *object, at position) (e effect) {
	now, was = unwrap(now), unwrap(was)
	if fields, ok := now.(map[string]any); ok && s.isStruct(fields) {
		return s.visitStruct(fields, was, in, at)
	}
	all, old := entries(now), entries(was)
	if all == nil {
		text, _ := now.(string)
		before, _ := was.(string)
		e.changed = !equal(now, was)
		if e.changed {
			e.erased = before != "" || len(old) > 0
		} else {
			e.keeps = text != "" && s.seen[text] && text != s.phase()
		}
		return e
	}
	list, isList := was.([]any)
	e.changed, e.erased = len(all) != len(old), len(all) < len(old)
	for _, key := range sortedKeys(all) {
		at := position{field: at.field, listed: true, key: at.key, fresh: at.fresh}
		before, had := old[key]
		if isList && len(all) != len(old) {
			had = slices.ContainsFunc(list, func(v any) bool { return equal(v, all[key]) })
			if had {
				before = all[key]
			}
		}
		if name, ok := key.(string); !had {
			before = all[key]
			at.fresh = true
			e.changed = true
			e.erased = true
		} else if ok {
			at.key, e.keeps = keysOf(at.field), e.keeps || s.seen[name]
		}
		e.merge(s.visit(all[key], before, in, at))
	}
	s.several = s.several || (e.erased && e.keeps && len(old) > 1)
	return e
}

func (s *survey) visitStruct(fields map[string]any, stored any, in *object, at position) effect {
	o := &object{fields: fields, parent: in, listed: at.listed, key: at.key}
	s.structs = append(s.structs, o)
	was, _ := stored.(map[string]any)
	if at.fresh {
		o.changed, o.erased, o.replaced = true, true, []string{keysOf(at.field)}
	}
	for _, name := range sorted(fields) {
		if !holdsData(name) {
			continue
		}
		e := s.visit(fields[name], was[name], o, position{field: name})
		o.merge(e)
		if _, isText := unwrap(was[name]).(string); isText && e.erased {
			o.replaced = append(o.replaced, name)
			add(&s.dropped.names, name)
		} else if isText && e.keeps {
			o.kept = append(o.kept, name)
		}
		if texts := s.textIn(fields[name]); len(texts) > 0 {
			s.fields = append(s.fields, &field{in: o, name: name, was: was[name], texts: texts})
		}
	}
	return o.effect
}

// phase returns the phase that a document of package keep has stored. It names no player.
func (s *survey) phase() string {
	root, _ := s.doc.(map[string]any)
	meta, _ := root[patch.MetaKey].(map[string]any)
	phase, _ := meta["phase"].(string)
	return phase
}

func (d *Older) isStruct(fields map[string]any) bool {
	for key := range fields {
		if !reserved(key) && !d.IsField(key) {
			return false
		}
	}
	return len(fields) > 0
}

// textIn returns the strings, binary values and map keys in v that are not in Older.Seen, except
// for those within structs.
func (s *survey) textIn(v any) (texts []string) {
	switch v := unwrap(v).(type) {
	case string:
		if v != "" && !s.seen[v] && !s.isReplacement(v) {
			return []string{v}
		}
	case []byte:
		return s.textIn(string(v))
	case map[string]any:
		if s.isStruct(v) {
			return nil
		}
		for _, key := range sorted(v) {
			texts = append(append(texts, s.textIn(key)...), s.textIn(v[key])...)
		}
	default:
		all := entries(v)
		for _, key := range sortedKeys(all) {
			texts = append(texts, s.textIn(all[key])...)
		}
	}
	return texts
}

// isReplacement reports whether the callback has put text in the place of something that it erased.
func (c *Changes) isReplacement(text string) bool {
	for _, result := range c.replaced {
		if result == text {
			return true
		}
	}
	return false
}

// unwrap returns the value that v gives a type or an ID, or else v.
func unwrap(v any) any {
	for {
		fields, _ := v.(map[string]any)
		inner, ok := fields[patch.ValueKey]
		if !ok {
			return v
		}
		v = inner
	}
}
