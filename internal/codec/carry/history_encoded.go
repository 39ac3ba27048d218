package carry

import (
	"bytes"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
)

// This file answers the common questions about a state without decoding it.

// Gained returns the strings, keys and binary values of the valid document after that before lacks.
// before may be nil.
func Gained(before, after []byte) []string { return lostStrings(after, before) }

// Finds reports whether text contains removed text, mentions it in another case, or mentions what
// today's rules derive from it.
func (h *History) Finds(text string) bool {
	folded := strings.ToUpper(text)
	for from := range h.removed {
		if strings.Contains(text, from) || Mentions(folded, strings.ToUpper(from)) {
			return true
		}
	}
	for swap := range h.swaps {
		if Mentions(text, swap[1]) {
			return true
		}
	}
	return false
}

// Resembles reports whether text may contain a word of the removed text in another form.
func (h *History) Resembles(text string) bool {
	for from, to := range h.removed {
		if hasFormOf(text, from, to) {
			return true
		}
	}
	return false
}

// A swap is the replacement of a string in a field.
type swap struct{ field, from, to string }

// learnEncoded is like walk.learn, for a pair that newSwaps accepts. It reports whether p is one.
func (h *History) learnEncoded(p Pair) bool {
	swaps, ok := h.newSwaps(p)
	if !ok {
		return false
	}
	for _, s := range swaps {
		if !hasString(p.After, s.from) {
			h.swaps[[2]string{s.field, s.from}] = s.to
		}
	}
	return true
}

// hasString reports whether a valid document has text as a string, a key or a binary value.
func hasString(doc []byte, text string) bool {
	r := stringReader{b: doc}
	for own := r.next(); own != nil; own = r.next() {
		if string(own) == text {
			return true
		}
	}
	return false
}

// newSwaps returns the replacements in p that are not in h.swaps. ok is false unless both sides have
// the same structure, and each of those replaces only mentions of removed text.
func (h *History) newSwaps(p Pair) (swaps []swap, ok bool) {
	if bytes.Equal(p.Before, p.After) {
		return nil, true
	}
	if len(p.Before) == 0 || len(p.After) == 0 {
		return nil, false
	}
	c := comparison{History: h}
	ok = c.values(p.Before, p.After, make([]byte, 0, 64))
	return c.found, ok
}

// A comparison reads two encoded documents side by side.
type comparison struct {
	*History
	found []swap
}

// values compares two values that differ. field is the id of their path, after a leading zero byte.
func (c *comparison) values(before, after, field []byte) bool {
	class := codec.ClassOf(before[0])
	if class != codec.ClassOf(after[0]) {
		return false
	}
	read := codec.ReadArray
	switch class {
	case codec.String:
		return c.texts(before, after, bytes.TrimPrefix(field, []byte{0}))
	case codec.Map:
		read = codec.ReadMap
	case codec.Array:
	default:
		return false
	}
	n, i, _ := read(before, 0)
	m, j, _ := read(after, 0)
	if n != m {
		return false
	}
	next := func() (was, now []byte) {
		was = before[i:codec.Skip(before, i, 1)]
		now = after[j:codec.Skip(after, j, 1)]
		i += len(was)
		j += len(now)
		return was, now
	}
	for range n {
		inner := field
		if class == codec.Map {
			key, renamed := next()
			if !bytes.Equal(key, renamed) {
				return false
			}
			if name, _, ok := codec.ReadString(key, 0); ok {
				inner = append(append(field, 0), name...)
			}
		}
		if was, now := next(); !bytes.Equal(was, now) && !c.values(was, now, inner) {
			return false
		}
	}
	return true
}

// texts compares two encoded strings in the field with the given id.
func (c *comparison) texts(before, after, id []byte) bool {
	from, _, _ := codec.ReadString(before, 0)
	to, _, _ := codec.ReadString(after, 0)
	if known, ok := c.swaps[[2]string{string(id), string(from)}]; ok && known == string(to) {
		return true
	}
	s := swap{string(id), string(from), string(to)}
	c.found = append(c.found, s)
	return s.from != s.to && c.replace(s.from) == s.to
}
