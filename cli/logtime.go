package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/internal/timeparse"
)

// timeIn returns the time that a value of another program stands for; see timeparse.Logged for
// format. The time is zero for no value, and for a date with question marks, which PGN allows.
func timeIn(v any, format string) (time.Time, error) {
	if v == nil {
		return time.Time{}, nil
	}
	text := textOf(v)
	if isText(v) && (text == "" || strings.Contains(text, "?")) {
		return time.Time{}, nil
	}
	if isText(v) && isRounded(text) {
		return time.Time{}, fmt.Errorf("the time %.40s %w", text, errRounded)
	}
	return timeparse.Logged(shorten(text, 200), format, time.Now())
}

// withFormatHelp adds the mapping's remedy to the error for an ambiguous time.
func withFormatHelp(err error) error {
	if e, ok := errors.AsType[*timeparse.AmbiguousError](err); ok {
		return fmt.Errorf(`%w: in a mapping file, set "time_format" to %s`, err, e.Formats)
	}
	return err
}
