package term

import (
	"os"
	"regexp"
	"runtime"
)

// A Style is the parameter of the terminal control sequence that selects a text attribute.
type Style string

// The styles that the commands use.
const (
	Bold Style = "1"
	Red  Style = "31"
	cyan Style = "36"
)

// A Painter applies styles to strings. The zero Painter leaves them unchanged.
type Painter struct{ colors bool }

// PainterFor returns the painter for a stream. It uses colors only on a terminal that supports
// them, and only if NO_COLOR is not set (see no-color.org).
func PainterFor(stream any) Painter {
	return Painter{IsTerminal(stream) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && runtime.GOOS != "windows"}
}

// Paint returns text in the style s.
func (p Painter) Paint(s Style, text string) string {
	if !p.colors || s == "" || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

var fieldName = regexp.MustCompile(`(?m)^ *"(?:[^"\\]|\\.)*":`)

// PaintKeys colors the field names in the output of Pretty.
func (p Painter) PaintKeys(doc []byte) []byte {
	if !p.colors {
		return doc
	}
	return fieldName.ReplaceAllFunc(doc, func(b []byte) []byte { return []byte(p.Paint(cyan, string(b))) })
}
