package cli

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// textOf formats a value from the input as text. It writes large numbers without an exponent.
func textOf(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case cell:
		return string(v)
	case exponential:
		return textOf(v.value)
	case float64:
		if size := math.Abs(v); size >= 1 && size < 1e21 {
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
	case map[string]any, []any:
		return fmt.Sprint(withPlainNumbers(v))
	}
	return fmt.Sprint(v)
}

// isExactInteger reports whether f is an integer that is small enough for a float64 to distinguish
// it from the neighboring integers.
func isExactInteger(f float64) bool { return f == math.Trunc(f) && math.Abs(f) < 1<<53 }

// shortly formats a value for an error message, truncating it if necessary.
func shortly(v any) string {
	if s, ok := v.(string); ok {
		return strconv.Quote(shorten(s, 40))
	}
	return shorten(fmt.Sprint(v), 40)
}

// withFormatHelp adds the advice to set "time_format" in the mapping file if err reports an
// ambiguous time. It returns other errors unchanged.
func withFormatHelp(err error) error {
	if e, ok := errors.AsType[*timeparse.AmbiguousError](err); ok {
		return fmt.Errorf(`%w: in a mapping file, set "time_format" to %s`, err, e.Formats)
	}
	return err
}
