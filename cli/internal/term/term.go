// Package term formats output for people at a terminal: tables, colors, progress bars, numbers and
// documents. It also escapes the control characters with which stored data could falsify that
// output.
package term

import (
	"os"
	"strings"
)

// Width is the number of columns that output should fit in.
const Width = 80

// IsTerminal reports whether a stream is a character device other than /dev/null.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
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
