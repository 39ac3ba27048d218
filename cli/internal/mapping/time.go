package mapping

import (
	"fmt"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// isPartialTime reports whether a time has question marks for unknown digits, as in PGN.
func isPartialTime(v any) bool { return isText(v) && strings.Contains(textOf(v), "?") }

// timeIn parses a time from another program's log. format is passed to timeparse.Logged. A partial
// time becomes the earliest that it can mean. The result is the zero time if the value is missing
// or nothing of its date is known.
func timeIn(v any, format string) (time.Time, error) {
	if v == nil {
		return time.Time{}, nil
	}
	text := textOf(v)
	if isPartialTime(v) {
		text = timeparse.Earliest(text)
	}
	if text == "" {
		return time.Time{}, nil
	}
	if isText(v) && isRounded(text) {
		return time.Time{}, fmt.Errorf("the time %.40s %w", text, errRounded)
	}
	return timeparse.Logged(term.Shorten(text, 200), format, time.Now())
}
