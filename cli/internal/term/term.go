// Package term formats output for people at a terminal: tables, colors, progress bars, numbers and
// documents. It also escapes the control characters with which stored data could falsify that
// output.
package term

import (
	"os"
	"strings"

	"golang.org/x/term"
)

// Width is the number of columns that output should fit in.
const Width = 80

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	raw, err := f.SyscallConn() // Fd would put a pipe into blocking mode.
	if err != nil {
		return false
	}
	is := false
	err = raw.Control(func(fd uintptr) { is = term.IsTerminal(int(fd)) })
	return err == nil && is
}

// Wrap breaks text into lines that fit in width.
func Wrap(text string, width int) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len(line)+1+len(word) > width {
			lines, line = append(lines, line), ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return append(lines, line)
}
