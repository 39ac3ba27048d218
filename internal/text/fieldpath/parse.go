package fieldpath

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Parse parses a path that stands by itself. The path may be in quotes as a whole, and is then
// [Dotted]. A leading dot yields a first step with an empty name.
func Parse(text string) (Path, error) {
	p, rest, err := cutSelection(strings.TrimSpace(text), "=")
	if err == nil && rest != "" {
		return nil, malformed(rest)
	}
	return p, err
}

// CutCondition is like Parse for the path at the start of a search, which ends at a space, a comma
// or an operator. It also returns what follows the path.
func CutCondition(text string) (p Path, rest string, err error) {
	return cutSelection(text, " \t\n\f\r,\"=!<>~")
}

// CutDifference is like Parse for the path at the start of a line of codec.Diff, which ends at a
// colon. It also returns what follows the path.
func CutDifference(text string) (p Path, rest string, err error) { return cutSelection(text, ":") }

// CutAssignment parses the path of the command set, up to an equals sign or the end of text. It
// also returns what follows the path. The path is never empty.
//
// Such paths are stored in records, so a spelling that is accepted must keep its meaning.
func CutAssignment(text string) (p Path, rest string, err error) {
	if text == "" || text[0] == '=' {
		return nil, "", errors.New("the path is empty")
	}
	if p, rest, err = cut(text, "="); err != nil {
		return nil, "", err
	}
	if text[0] == '.' && !p[1].Bracketed { // The dot keeps a name such as -1 from looking like a flag.
		p = p[1:]
	}
	for i, s := range p {
		if !s.Bracketed {
			p[i].Name = strings.TrimSpace(s.Name)
		}
		if p[i].Name == "" && !s.Quoted {
			return nil, "", malformed(text)
		}
	}
	return p, rest, nil
}

// Dotted splits text at its dots only, so brackets, quotes and spaces are part of the names.
func Dotted(text string) (p Path) {
	for name := range strings.SplitSeq(text, ".") {
		p = append(p, Step{Name: name})
	}
	return p
}

// cutSelection is like cut, but also accepts a path in quotes, and the names of the entire state.
func cutSelection(text, stop string) (p Path, rest string, err error) {
	if quoted, ok := strings.CutPrefix(text, `"`); ok {
		names, rest, ok := strings.Cut(quoted, `"`)
		if !ok || names == "" {
			return nil, "", malformed(text)
		}
		return Dotted(names), rest, nil
	}
	if p, rest, err = cut(text, stop); err != nil {
		return nil, "", err
	}
	if p[0] == (Step{Name: Whole}) || p[0] == (Step{Name: "(value)"}) { // see codec.Diff
		p = p[1:]
	}
	return p, rest, nil
}

// cut reads one or more steps, up to the first character of stop that is not in brackets. Unless a
// space is in stop, it ignores the spaces around a step.
func cut(text, stop string) (p Path, rest string, err error) {
	for rest = text; rest != "" && !strings.Contains(stop, rest[:1]); {
		s, after, ok := cutStep(rest, stop, p == nil)
		if !ok {
			return nil, "", malformed(rest)
		}
		p, rest = append(p, s), after
		if !strings.Contains(stop, " ") {
			rest = strings.TrimLeft(rest, " ")
		}
	}
	if p == nil {
		return nil, "", malformed(text)
	}
	return p, rest, nil
}

func cutStep(text, stop string, isFirst bool) (s Step, rest string, ok bool) {
	text, s.Bracketed = strings.CutPrefix(text, "[")
	switch {
	case s.Bracketed && strings.HasPrefix(text, `"`):
		quoted, err := strconv.QuotedPrefix(text)
		s.Name, _ = strconv.Unquote(quoted)
		s.Quoted = true
		rest, ok = strings.CutPrefix(text[len(quoted):], "]")
		return s, rest, ok && err == nil
	case s.Bracketed:
		s.Name, rest, ok = strings.Cut(text, "]")
		return s, rest, ok && s.Name != ""
	case !isFirst:
		if text, ok = strings.CutPrefix(text, "."); !ok {
			return s, "", false
		}
	}
	end := strings.IndexAny(text, stop+".[")
	if end < 0 {
		end = len(text)
	}
	return Step{Name: strings.Trim(text[:end], " ")}, text[end:], true
}

func malformed(rest string) error {
	return fmt.Errorf(`the path is malformed at %.40q: write it like Players[0].Score or Bids["Bot 1"]`, rest)
}
