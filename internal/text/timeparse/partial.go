package timeparse

import (
	"regexp"
	"strings"
)

var (
	partialYearFirst = regexp.MustCompile(`^([0-9?]{4})(?:[-./]?([0-9?]{1,2})(?:[-./]?([0-9?]{1,2}))?)?(.*)$`)
	partialYearLast  = regexp.MustCompile(`^([0-9?]{1,2})[-./]([0-9?]{1,2})[-./]([0-9?]{4})(.*)$`)
)

// Earliest takes a time with question marks for unknown digits, such as 1949.??.??, and returns the
// earliest time that it can mean, for [Logged]. It returns "" if nothing of the date is known. Other
// text, such as a date without the year's first digit, is returned unchanged.
func Earliest(text string) string {
	text = strings.TrimSpace(text)
	zeros := func(s string) string { return strings.ReplaceAll(s, "?", "0") }
	first := func(s string) string { // of a month or a day
		if strings.Trim(s, "?0") == "" {
			return "01"
		}
		return zeros(s)
	}
	if !strings.ContainsAny(text, "0123456789") {
		return ""
	}
	var year, date, rest string
	if part := partialYearFirst.FindStringSubmatch(text); part != nil {
		year, rest = part[1], part[4]
		date = zeros(year) + "-" + first(part[2]) + "-" + first(part[3])
	} else if part := partialYearLast.FindStringSubmatch(text); part != nil {
		year, rest = part[3], part[4]
		date = first(part[1]) + "." + first(part[2]) + "." + zeros(year)
		if first(part[1]) == first(part[2]) { // Their order does not matter.
			date = zeros(year) + "-" + first(part[1]) + "-" + first(part[2])
		}
	} else {
		return text
	}
	if !strings.ContainsAny(strings.TrimSuffix(text, rest), "123456789") {
		return ""
	}
	if year[0] == '?' || zeros(year) == "0000" {
		return text
	}
	if strings.Trim(rest, "?:() ") == "" {
		return date
	}
	return date + zeros(rest)
}
