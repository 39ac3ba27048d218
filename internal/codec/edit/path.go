package edit

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// A step selects a field, a map entry or an element.
type step struct {
	name   string
	quoted bool   // name is a string, even if it consists of digits
	from   string // the path before this step, for messages
}

// Cut splits an assignment such as `Scores["a=b"]=3` into its path and its value.
func Cut(assignment string) (path, value string, err error) {
	_, rest, err := parse(assignment)
	if err != nil {
		return "", "", err
	}
	if rest == "" {
		return "", "", errors.New("= and a value must follow the path")
	}
	return strings.TrimSpace(strings.TrimSuffix(assignment, rest)), strings.TrimSpace(rest[1:]), nil
}

// parse reads a path, up to the end of text or to an equals sign.
func parse(text string) (steps []step, rest string, err error) {
	for rest = text; rest != "" && rest[0] != '='; rest = strings.TrimLeft(rest, " ") {
		s := step{from: text[:len(text)-len(rest)]}
		ok := false
		switch {
		case strings.HasPrefix(rest, `["`):
			if quoted, err := strconv.QuotedPrefix(rest[1:]); err == nil {
				s.name, _ = strconv.Unquote(quoted)
				s.quoted = true
				rest, ok = strings.CutPrefix(rest[1+len(quoted):], "]")
			}
		case rest[0] == '[':
			s.name, rest, ok = strings.Cut(rest[1:], "]")
		case rest[0] == '.' || steps == nil:
			rest = strings.TrimPrefix(rest, ".")
			end := strings.IndexAny(rest, ".[=")
			if end < 0 {
				end = len(rest)
			}
			s.name, rest, ok = strings.TrimSpace(rest[:end]), rest[end:], true
		}
		if !ok || s.name == "" && !s.quoted {
			return nil, "", fmt.Errorf("the path is malformed at %q", text[len(s.from):])
		}
		if steps == nil {
			s.from = "the state"
		}
		steps = append(steps, s)
	}
	if steps == nil {
		return nil, "", errors.New("the path is empty")
	}
	return steps, rest, nil
}
