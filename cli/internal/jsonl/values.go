package jsonl

import (
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// FormatValue formats a value from the input as text. It writes large numbers without an exponent.
func FormatValue(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case Exponential:
		return FormatValue(v.Value)
	case float64:
		if size := math.Abs(v); size >= 1 && size < 1e21 {
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
	case map[string]any, []any:
		return fmt.Sprint(WithPlainNumbers(v))
	}
	return fmt.Sprint(v)
}

// IsExactInteger reports whether f is an integer that is small enough for a float64 to distinguish
// it from the neighboring integers.
func IsExactInteger(f float64) bool { return f == math.Trunc(f) && math.Abs(f) < 1<<53 }

// ShortValue formats a value for an error message, truncating it if necessary.
func ShortValue(v any) string {
	if s, ok := v.(string); ok {
		return strconv.Quote(term.Shorten(s, 40))
	}
	return term.Shorten(fmt.Sprint(v), 40)
}

// WithFormatHelp adds the advice to set "time_format" in the mapping file if err reports an
// ambiguous time. It returns other errors unchanged.
func WithFormatHelp(err error) error {
	if e, ok := errors.AsType[*timeparse.AmbiguousError](err); ok {
		return fmt.Errorf(`%w: in a mapping file, set "time_format" to %s`, err, e.Formats)
	}
	return err
}
