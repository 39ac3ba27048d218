package term

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// misleads reports whether r is a non-ASCII control character that could falsify terminal output.
// That is either a C1 control, which a terminal executes, or a bidirectional control, which
// reorders the rest of the line.
func misleads(r rune) bool {
	return r >= 0x80 && (r <= 0x9f || unicode.Is(unicode.Bidi_Control, r))
}

// appendEscaped appends text to dst, and writes each character for which misleads returns true as
// \uXXXX. Inside a JSON string, this escaping does not change the value.
func appendEscaped(dst, text []byte) []byte {
	start := 0
	for i := 0; i < len(text); {
		if text[i] < utf8.RuneSelf {
			i++
			continue
		}
		r, n := utf8.DecodeRune(text[i:])
		if misleads(r) {
			dst, start = fmt.Appendf(append(dst, text[start:i]...), `\u%04x`, r), i+n
		}
		i += n
	}
	return append(dst, text[start:]...)
}

// An escaper applies appendEscaped to a stream.
type escaper struct {
	w       io.Writer
	partial []byte // the start of a character that the next write completes
	buf     []byte
}

// NewEscaper returns a writer that passes its input to w, but writes C1 and bidirectional control
// characters as \uXXXX. Inside a JSON string, this does not change the value.
func NewEscaper(w io.Writer) io.Writer { return &escaper{w: w} }

func (e *escaper) Write(p []byte) (int, error) {
	text := p
	if len(e.partial) > 0 {
		text = append(e.partial, p...)
	}
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if !utf8.FullRune(text[i:]) {
			end = i
		}
	}
	e.buf, e.partial = appendEscaped(e.buf[:0], text[:end]), append([]byte(nil), text[end:]...)
	if _, err := e.w.Write(e.buf); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Printable makes s safe to print on one line.
func Printable(s string) string {
	if strings.ContainsFunc(s, misleads) {
		s = string(appendEscaped(nil, []byte(s)))
	}
	return strings.Map(func(r rune) rune {
		if r == '\t' {
			return ' '
		}
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, s)
}

// PrintableLines is like Printable, but keeps line breaks.
func PrintableLines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		lines[i] = Printable(lines[i])
	}
	return strings.Join(lines, "\n")
}
