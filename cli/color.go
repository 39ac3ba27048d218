package cli

import (
	"os"
	"regexp"
	"runtime"
)

// A style is the parameter of the terminal control sequence that selects a text attribute.
type style string

const (
	bold style = "1"
	red  style = "31"
	cyan style = "36"
)

// A painter applies styles to strings. The zero painter leaves them unchanged.
type painter struct{ colors bool }

// painterFor returns the painter for a stream. It uses colors only on a terminal that supports
// them, and only if NO_COLOR is not set (see no-color.org).
func painterFor(stream any) painter {
	return painter{isTerminal(stream) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && runtime.GOOS != "windows"}
}

func (p painter) paint(s style, text string) string {
	if !p.colors || s == "" || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

var fieldName = regexp.MustCompile(`(?m)^ *"(?:[^"\\]|\\.)*":`)

// fields colors the field names in the output of pretty.
func (p painter) fields(doc []byte) []byte {
	if !p.colors {
		return doc
	}
	return fieldName.ReplaceAllFunc(doc, func(b []byte) []byte { return []byte(p.paint(cyan, string(b))) })
}
