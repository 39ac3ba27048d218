// Package timeparse parses times, both as people type them and as programs print them.
package timeparse

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Help describes the accepted forms of a time, for messages.
const Help = `a time such as 2026-12-21T08:30:00Z or "08:30" (UTC, most recent), or an age such as 10m or 2d`

// Past parses a time that is not in the future. text is a date with an optional time of day, a time
// of day alone, which means its most recent occurrence, or a duration before now. The default time
// zone is UTC.
func Past(text string, now time.Time) (time.Time, error) {
	t, _, err := read(text, now)
	if err == nil && t.After(now) {
		return time.Time{}, fmt.Errorf("%q is in the future: it is %s UTC now", text, now.UTC().Format(time.DateTime))
	}
	return t, err
}

// UpTo is like Past, but for an inclusive upper bound. Something printed as 08:30:05 may have
// happened half a second later, so a time with seconds is extended to the end of that second, or of
// the last digit of its fraction.
func UpTo(text string, now time.Time) (time.Time, error) {
	t, unit, err := read(text, now)
	if err == nil && t.After(now) {
		return Past(text, now)
	}
	if end := t.Add(unit); unit > time.Microsecond && end.Before(now) {
		t = end.Add(-time.Microsecond)
	} else if unit > time.Microsecond {
		t = now.UTC()
	}
	return t, err
}

// Until is like UpTo, but accepts a date in the future.
func Until(text string, now time.Time) (time.Time, error) {
	t, unit, err := read(text, now)
	return t.Add(max(0, unit-time.Microsecond)), err
}

// read parses a time in the forms that Past accepts. It also returns the precision of the text,
// such as a second for 08:30:05 and a millisecond for 08:30:05.123. The precision is 0 if the text
// has no seconds.
func read(text string, now time.Time) (t time.Time, unit time.Duration, err error) {
	if ago, err := Duration(strings.TrimPrefix(text, "-")); err == nil {
		return now.Add(-ago).UTC(), 0, nil
	}
	w, err := readWritten(text)
	switch {
	case err != nil:
		return t, 0, err
	case w == nil:
		return t, 0, fmt.Errorf("%q is not a point in time: use %s", text, Help)
	case w.date:
		t, err = w.moment()
	default:
		t, err = w.last(now)
	}
	return t, w.unit, err
}

// Next parses text as a time of day, and returns its first occurrence that is later than the time
// after. As in Until, the result is extended to the end of the last digit. ok is false if text is
// not a time of day.
func Next(text string, after time.Time) (t time.Time, ok bool) {
	w, err := readWritten(text)
	if err != nil || w == nil || w.date {
		return t, false
	}
	t, err = w.last(after.Add(24 * time.Hour))
	return t.Add(max(0, w.unit-time.Microsecond)), err == nil
}

// Date parses a date with an optional time of day, or a Unix time as accepted by Number. It is for
// times written by programs, which do not depend on the current time.
func Date(text string) (time.Time, error) {
	if since1970.MatchString(text) {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return Count(n)
		}
		if v, err := strconv.ParseFloat(text, 64); err == nil {
			return Number(v)
		}
	}
	w, err := readWritten(text)
	switch {
	case err != nil:
		return time.Time{}, err
	case w == nil || !w.date:
		return time.Time{}, noTime(text)
	}
	return w.moment()
}

// since1970 matches a number that can only be a Unix time. With fewer digits it could be a year or
// a date.
var since1970 = regexp.MustCompile(`^-?[0-9]{9,}(\.[0-9]*)?$`)

// Count converts an integer Unix time. Depending on its magnitude, n counts seconds, milliseconds,
// microseconds or nanoseconds.
func Count(n int64) (time.Time, error) {
	switch size := max(n, -n); {
	case size < 0: // math.MinInt64 cannot be negated
	case size < 1e11:
		return time.Unix(n, 0).UTC(), nil
	case size < 1e14:
		return time.UnixMilli(n).UTC(), nil
	case size < 1e17:
		return time.UnixMicro(n).UTC(), nil
	default:
		return time.UnixMicro(n / 1000).UTC(), nil
	}
	return time.Time{}, noTime(n)
}

// Number is like Count, but for a floating-point number. The result is rounded to the microsecond.
func Number(v float64) (time.Time, error) {
	for _, unit := range []struct{ below, micros float64 }{{1e11, 1e6}, {1e14, 1e3}, {1e17, 1}, {1 << 63, 1e-3}} {
		if math.Abs(v) < unit.below {
			return time.UnixMicro(int64(math.Round(v * unit.micros))).UTC(), nil
		}
	}
	return time.Time{}, noTime(v)
}

func noTime(v any) error {
	return fmt.Errorf("%v is not a time: use a date and time, or a number of seconds since 1970", v)
}

// longUnits matches weeks and days, which time.ParseDuration does not support.
var longUnits = regexp.MustCompile(`^(?:([0-9]{1,4})w)?(?:([0-9]{1,5})d)?`)

// Duration parses a non-negative duration, such as 10m, 1h30m or 2d.
func Duration(text string) (time.Duration, error) {
	const day = 24 * time.Hour
	long := longUnits.FindStringSubmatch(text)
	weeks, _ := strconv.Atoi(long[1]) // "" is 0
	days, _ := strconv.Atoi(long[2])
	rest, short := text[len(long[0]):], time.Duration(0)
	var err error
	if rest != "" || text == "" {
		short, err = time.ParseDuration(rest)
	}
	days += 7 * weeks
	if err != nil || strings.ContainsAny(rest, "+-") || time.Duration(days) > (math.MaxInt64-short)/day {
		return 0, fmt.Errorf("%q is not a duration: use a value such as 10m, 24h or 7d", text)
	}
	return time.Duration(days)*day + short, nil
}
