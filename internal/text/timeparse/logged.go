package timeparse

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Formats lists the formats that Logged accepts in addition to "".
var Formats = []string{"s", "ms", "us", "ns", "spreadsheet", "dmy", "mdy"}

// An AmbiguousError reports a time that cannot be read without knowing its format.
type AmbiguousError struct {
	Problem string
	Formats string // the likely ones, for a message
}

func (e *AmbiguousError) Error() string { return e.Problem }

var (
	numeric  = regexp.MustCompile(`^(-?[0-9]+)(?:[.,]([0-9]*))?$`)
	yearLast = regexp.MustCompile(`^([0-9]{1,2})[-./]([0-9]{1,2})[-./]([0-9]{4})\b,?(.*)$`)
	// digitsFirst is a date and time in digits, followed by a zone, AM or PM.
	digitsFirst = regexp.MustCompile(`^([0-9]{12,17})(?:[.,]([0-9]*))?([^0-9.,].*)$`)
	// digitDate is yyyymmdd, optionally followed by hhmm, ss and milliseconds.
	digitDate = regexp.MustCompile(`^((?:19|20)[0-9]{6})(?:([0-9]{4})(?:([0-9]{2})([0-9]{3})?)?)?$`)
)

// Logged parses a time from another program's log. It accepts the dates that Date accepts. The
// format argument determines how other text is read:
//
//   - "s", "ms", "us", "ns": a number of that unit since 1970.
//   - "spreadsheet": a number of days, where 25569 is the start of 1970.
//   - "dmy", "mdy": a date that ends with the year.
//
// If format names no unit, a number is read as a date without separators, such as 20250722192255.
// Failing that, it is read as a Unix time, in whichever unit gives a time between 1990 and one year
// after now. For any other number, Logged returns an *AmbiguousError.
func Logged(text, format string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if part := yearLast.FindStringSubmatch(text); part != nil {
		return dateWithYearLast(part, format)
	}
	if part := digitsFirst.FindStringSubmatch(text); part != nil {
		if short, ok := shortForm(part[1], part[2]); ok {
			return Date(short + part[3])
		}
	}
	part := numeric.FindStringSubmatch(text)
	if part == nil {
		return Date(text)
	}
	integer, fraction := part[1], part[2]
	if micros, ok := microsPer[format]; ok {
		return counted(integer, fraction, format, micros)
	}
	if short, ok := shortForm(integer, fraction); ok {
		if t, err := Date(short); err == nil {
			return t, nil
		}
	}
	t, err := Date(strings.Replace(text, ",", ".", 1))
	if err != nil || text[0] == '0' || t.Year() < 1990 || t.After(now.AddDate(1, 0, 0)) {
		return time.Time{}, &AmbiguousError{
			Problem: fmt.Sprintf("the time %.40s is neither a date such as 20250722 nor a Unix time between 1990 and next year", text),
			Formats: `"spreadsheet" for a spreadsheet's day number, or "s", "ms", "us" or "ns" for a count since 1970`,
		}
	}
	return t, nil
}

var microsPer = map[string]float64{"s": 1e6, "ms": 1e3, "us": 1, "ns": 1e-3, "spreadsheet": 86400e6}

// counted converts a number to a time, given the digits before and after its decimal point. format
// names the unit that the number counts, and micros is the length of that unit in microseconds.
func counted(integer, fraction, format string, micros float64) (time.Time, error) {
	n, err := strconv.ParseInt(integer, 10, 64)
	if err != nil || math.Abs(float64(n)*micros) > 1<<62 {
		return time.Time{}, noTime(integer)
	}
	rest, _ := strconv.ParseFloat("0."+fraction, 64)
	if integer[0] == '-' {
		rest = -rest
	}
	switch format {
	case "ns":
		return time.UnixMicro(n / 1000).UTC(), nil
	case "spreadsheet": // whose resolution is a millisecond
		return time.UnixMicro((n-25569)*int64(micros) + int64(rest*micros)).Round(time.Millisecond).UTC(), nil
	}
	return time.UnixMicro(n*int64(micros) + int64(math.Round(rest*micros))).UTC(), nil
}

// shortForm converts a date in digits to the form that Date accepts, such as 20250722T192255.0. A
// fraction may only follow the seconds.
func shortForm(integer, fraction string) (string, bool) {
	part := digitDate.FindStringSubmatch(integer)
	fraction = strings.TrimRight(fraction, "0")
	if part == nil || (fraction != "" && part[3] == "") {
		return "", false
	}
	clock := (part[2] + part[3] + "000000")[:6]
	return part[1] + "T" + clock + "." + part[4] + fraction + "0", true
}

// dateWithYearLast parses a date that ends with the year, such as 22/07/2025, given the submatches
// of yearLast. format must be "dmy" or "mdy", to tell the day from the month.
func dateWithYearLast(part []string, format string) (time.Time, error) {
	text := part[0]
	day := part[1]
	month := part[2]
	year := part[3]
	clock := part[4]
	if format == "mdy" {
		day, month = month, day
	} else if format != "dmy" {
		return time.Time{}, &AmbiguousError{
			Problem: fmt.Sprintf("%.40s is not a time that starts with the year", text),
			Formats: `"dmy" if the day comes first, or "mdy" if the month does`,
		}
	}
	w, err := readWritten(year + "-" + month + "-" + day + clock)
	if err != nil {
		return time.Time{}, err
	}
	if w == nil {
		return time.Time{}, fmt.Errorf("%.40s is not a valid time in the format %q", text, format)
	}
	w.text = text
	return w.moment()
}
