package display

import (
	"fmt"
	"strconv"
	"strings"
)

// A Path leads to a value in a state. The empty Path is the entire state.
type Path []Step

// A Step selects a field, a map entry, an element, or a range of elements such as 3–7.
type Step struct {
	Name      string
	Bracketed bool // written as [3] or ["ann"]
	Quoted    bool // written as ["ann"]
}

// ParsePath parses a path as the command and the inspector print it, such as Players[0].Score or
// Bids["a b"]. It also accepts the dotted form Players.0.Score, which may be in quotes as a whole.
func ParsePath(text string) (Path, error) {
	p, rest, err := CutPath(strings.TrimSpace(text))
	if err == nil && rest != "" {
		return nil, malformed(rest)
	}
	return p, err
}

// DottedPath splits text at its dots only, so brackets are part of the names.
func DottedPath(text string) (p Path) {
	for name := range strings.SplitSeq(text, ".") {
		p = append(p, Step{Name: name})
	}
	return p
}

// afterPath holds the characters that end a path, unless they are in brackets or quotes.
const afterPath = " \t\n\f\r,\"=!<>~"

// CutPath is like ParsePath for the path at the start of text. It also returns what follows it.
func CutPath(text string) (p Path, rest string, err error) {
	if quoted, ok := strings.CutPrefix(text, `"`); ok {
		names, rest, ok := strings.Cut(quoted, `"`)
		if !ok || names == "" {
			return nil, "", malformed(text)
		}
		return DottedPath(names), rest, nil
	}
	for rest = text; rest != "" && !strings.Contains(afterPath, rest[:1]); {
		s, after, ok := cutStep(rest, p == nil)
		if !ok {
			return nil, "", malformed(rest)
		}
		p, rest = append(p, s), after
	}
	if p == nil {
		return nil, "", malformed(text)
	}
	if p[0] == (Step{Name: wholeState}) || p[0] == (Step{Name: "(value)"}) { // see codec.Diff
		p = p[1:]
	}
	return p, rest, nil
}

func cutStep(text string, isFirst bool) (s Step, rest string, ok bool) {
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
	end := strings.IndexAny(text, afterPath+".[")
	if end < 0 {
		end = len(text)
	}
	return Step{Name: text[:end]}, text[end:], true
}

func malformed(rest string) error {
	return fmt.Errorf(`the path is malformed at %.40q: write it like Players[0].Score or Bids["Bot 1"]`, rest)
}

// Matches reports whether a search takes s for the given key. It ignores case unless s is quoted.
func (s Step) Matches(key string) bool {
	if s.Quoted {
		return s.Name == key || s.Name == string([]rune(key)) // JSON has U+FFFD for invalid bytes.
	}
	return strings.EqualFold(s.Name, key) || strings.EqualFold(s.Name, withoutNumber(key))
}

// withoutNumber returns "rank" for "rank#1", which is how a protobuf field is stored.
// It returns any other text unchanged.
func withoutNumber(text string) string {
	if name, number, ok := strings.Cut(text, "#"); ok {
		if _, err := strconv.ParseInt(number, 10, 32); err == nil {
			return name
		}
	}
	return text
}

// A span is a range of elements, including the last.
type span struct{ first, last int }

func (s span) String() string { return fmt.Sprintf("%d–%d", s.first, s.last) }

// parseSpan parses 3–7, as the inspector prints it, or 3-7, which is easier to type.
func parseSpan(text string) (span, bool) {
	a, b, _ := strings.Cut(strings.Replace(text, "–", "-", 1), "-")
	first, errA := strconv.Atoi(a)
	last, errB := strconv.Atoi(b)
	return span{first, last}, errA == nil && errB == nil && first <= last
}
