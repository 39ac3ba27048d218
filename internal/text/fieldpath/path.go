// Package fieldpath reads and writes the paths of values in states and events, such as
// Players[1].Score or Bids["Bot 1"].
//
// A path is a series of steps. A step is a name after a dot, which the first step omits, or a name
// or a Go string literal in brackets. Whatever [Path.String] and [Join] write has the same meaning
// for [Parse], [CutCondition] and [CutAssignment]. Those differ in what ends a path, and in a few
// spellings that only people type; TestSpellings lists them.
package fieldpath

import (
	"fmt"
	"regexp"
	"strings"
)

// A Path leads to a value in a state or an event. The empty Path is the entire state.
type Path []Step

// A Step selects a field, a map entry, an element, or a range of elements such as 3–7.
type Step struct {
	Name      string
	Bracketed bool // written as [3] or ["ann"]
	Quoted    bool // written as ["ann"], so Name is a string even if it consists of digits
}

// Whole is the text of the empty path.
const Whole = "(state)"

var (
	plainName  = regexp.MustCompile(`^[\pL\pN_$#–-]+$`)
	identifier = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
)

// String returns p as it was spelled, except that it quotes the names that need it in some context.
func (p Path) String() string {
	var b strings.Builder
	for _, s := range p {
		switch {
		case s.Quoted || !plainName.MatchString(s.Name):
			fmt.Fprintf(&b, "[%q]", s.Name)
		case s.Bracketed:
			b.WriteString("[" + s.Name + "]")
		default:
			b.WriteString("." + s.Name)
		}
	}
	if len(p) == 0 {
		return Whole
	}
	return strings.TrimPrefix(b.String(), ".")
}

// Join returns the text of a path, which may be empty, followed by a field name or a string key.
func Join(path, key string) string {
	switch {
	case !identifier.MatchString(key):
		return fmt.Sprintf("%s[%q]", path, key)
	case path == "":
		return key
	}
	return path + "." + key
}

// Names returns the field names, keys and indexes in p.
func (p Path) Names() (names []string) {
	for _, s := range p {
		names = append(names, s.Name)
	}
	return names
}
