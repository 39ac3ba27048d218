package timeparse

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// written is a parsed date, time of day, or both.
type written struct {
	text        string
	date, clock bool
	wall        time.Time // the wall clock reading, as if in UTC; on the zero day if there is no date
	zone        *time.Location
	unit        time.Duration // unit of the last digit; 0 if there are no seconds
}

// Patterns for the parts of a time: the date, the clock, and the zone as an offset or a name. The
// short forms have no separators, as in file names.
const (
	dateForm     = `([0-9]{4})[-./]([0-9]{1,2})[-./]([0-9]{1,2})`
	clockForm    = `([0-9]{1,2}):([0-9]{2})(?::([0-9]{2})(?:[.,]([0-9]+))?)?`
	shortDate    = `([0-9]{4})([0-9]{2})([0-9]{2})`
	shortClock   = `([0-9]{2})([0-9]{2})(?:([0-9]{2})(?:[.,]([0-9]+))?)?`
	offsetForm   = `[+-][0-9]{2}(?::?[0-9]{2}(?::?[0-9]{2})?)?`
	zoneForm     = `(?: ?(Z|z|UTC|GMT|` + offsetForm + `)(?: [A-Z]+| [+-][0-9]+)?(?:\[[^\]]+\])?| ([A-Za-z][A-Za-z0-9_+/-]*))?`
	monotoneForm = `(?: m=[+-][0-9.]+)?` // the monotonic reading that time.Time.String prints
)

var forms = []*regexp.Regexp{
	regexp.MustCompile(`^(?:` + dateForm + `)?(?:(?:^|[Tt]|,? +)` + clockForm + `)?` + zoneForm + monotoneForm + `$`),
	regexp.MustCompile(`^` + shortDate + `(?:[Tt]` + shortClock + `)?` + zoneForm + monotoneForm + `$`),
}

var (
	// halfOfDay matches AM or PM with the characters around it, after the clock or after the zone.
	// Browsers and spreadsheets put a no-break space in front of it.
	halfOfDay = regexp.MustCompile(`(?i)(?:([0-9])|\pZ+)([ap])(?:m|\.m\.)($|[ +-]|z$)`)
	// fullHour matches the text before AM or PM if it ends with an hour that has no minutes.
	fullHour = regexp.MustCompile(`(?:^| )[0-9]{1,2}$`)
)

// offsetAfterUTC matches text such as "GMT +0200". zoneForm would ignore that offset: it takes it
// for the abbreviation that time.Time.String prints for a zone without a name, as in "+0200 +02".
var offsetAfterUTC = regexp.MustCompile(`(?:Z|z|UTC|GMT) [+-]0*[1-9]`)

// cutHalf removes AM or PM from text, and completes an hour that has no minutes. half is "a", "p",
// or "" if text has neither.
func cutHalf(text string) (rest, half string) {
	at := halfOfDay.FindStringSubmatchIndex(text)
	if at == nil {
		return text, ""
	}
	before := text[:max(at[0], at[3])] // including the digit, if there is one
	if fullHour.MatchString(before) {
		before += ":00"
	}
	return before + text[at[6]:], strings.ToLower(text[at[4]:at[5]])
}

// readWritten parses text. It returns nil if text is neither a date nor a time of day.
func readWritten(text string) (*written, error) {
	text = strings.TrimSpace(text)
	rest, half := cutHalf(text)
	for _, form := range forms {
		part := form.FindStringSubmatch(rest)
		if part == nil || (part[1] == "" && part[4] == "") {
			continue
		}
		w := &written{text: text, date: part[1] != "", clock: part[4] != ""}
		// A date with an offset but no clock is a fragment of something else.
		if !w.set(part[1:8]) || (!w.clock && part[8] != "" && part[8][0] < 'A') {
			break
		}
		if half != "" && (halfOfDay.MatchString(rest) || !w.setHalf(half)) {
			break
		}
		if offsetAfterUTC.MatchString(rest) {
			return nil, fmt.Errorf("%q has two time zones: use only the offset, such as +01:00", text)
		}
		var err error
		w.zone, err = zoneOf(part[8], part[9])
		return w, err
	}
	return nil, nil
}

// set sets the wall clock from year, month, day, hour, minute, second and the digits of the
// fraction. It reports whether they form a valid time.
func (w *written) set(parts []string) bool {
	var n [7]int
	if parts[5] != "" {
		w.unit = time.Second
	}
	for range min(len(parts[6]), 9) {
		w.unit /= 10
	}
	for i, part := range parts {
		if i == 6 {
			part = (part + "000000000")[:9]
		}
		n[i], _ = strconv.Atoi(part) // "" is 0
	}
	if !w.date {
		n[0], n[1], n[2] = 1, 1, 1
	}
	w.wall = time.Date(n[0], time.Month(n[1]), n[2], n[3], n[4], n[5], n[6], time.UTC)
	year, month, day := w.wall.Date()
	hour, minute, second := w.wall.Clock()
	return [6]int{year, int(month), day, hour, minute, second} == [6]int(n[:6])
}

// setHalf converts the wall clock from a twelve-hour reading in the given half of the day. It
// reports whether the hour is between 1 and 12.
func (w *written) setHalf(half string) bool {
	hour := w.wall.Hour()
	if half == "a" && hour == 12 {
		w.wall = w.wall.Add(-12 * time.Hour)
	} else if half == "p" && hour < 12 {
		w.wall = w.wall.Add(12 * time.Hour)
	}
	return hour >= 1 && hour <= 12
}

// zoneOf returns the zone with an offset such as +01:00, or with a name such as Europe/Berlin.
func zoneOf(offset, name string) (*time.Location, error) {
	switch {
	case name == "local":
		return time.Local, nil
	case strings.Contains(name, "/"):
		zone, err := time.LoadLocation(name)
		if err != nil {
			return nil, fmt.Errorf("the time zone %s is unknown on this host: use an offset such as +01:00", name)
		}
		return zone, nil
	case name != "": // most abbreviations are ambiguous
		return nil, fmt.Errorf("%q is not a time zone: use an offset such as +01:00, or a name such as Europe/Berlin", name)
	case offset == "" || offset[0] >= 'A':
		return time.UTC, nil
	}
	digits := strings.ReplaceAll(offset[1:], ":", "") + "0000"
	seconds := 0
	for i, unit := range []int{3600, 60, 1} {
		n, _ := strconv.Atoi(digits[2*i : 2*i+2])
		if n >= 60 || (i == 0 && n > 18) {
			return nil, fmt.Errorf("%s is not a valid time zone offset", offset)
		}
		seconds += n * unit
	}
	if offset[0] == '-' {
		seconds = -seconds
	}
	return time.FixedZone("", seconds), nil
}

// moment returns the point in time that a date denotes. Without a time of day, that is the start of
// the day.
func (w *written) moment() (time.Time, error) {
	all, skipped := shown(w.wall, w.zone)
	if !w.clock && len(all) == 0 { // the clocks were put forward at midnight
		first, _ := skipped.ZoneBounds()
		return first.UTC(), nil
	}
	if !w.clock {
		return all[0].UTC(), nil
	}
	return w.only(w.wall, all)
}

// last returns the most recent occurrence of a time of day.
func (w *written) last(now time.Time) (time.Time, error) {
	year, month, day := now.In(w.zone).Date()
	for ; ; day-- {
		wall := time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Add(w.wall.Sub(time.Time{}))
		all, skipped := shown(wall, w.zone)
		if len(all) == 0 && skipped.After(now) {
			continue
		}
		passed := slices.DeleteFunc(slices.Clone(all), now.Before)
		if len(all) == 0 || len(passed) > 0 {
			return w.only(wall, passed)
		}
	}
}

// only returns the one point in time at which the clocks showed wall. The argument all lists every
// such point. If it is empty or has two elements, as happens when daylight saving time starts or
// ends, only returns an error.
func (w *written) only(wall time.Time, all []time.Time) (time.Time, error) {
	switch len(all) {
	case 0:
		return time.Time{}, fmt.Errorf("%q: %s does not exist in this time zone, because the clocks were put forward", w.text, wall.Format("15:04 on 2006-01-02"))
	case 1:
		return all[0].UTC(), nil
	}
	return time.Time{}, fmt.Errorf("%q: %s occurred twice in this time zone, because the clocks were put back: use %s or %s", w.text, wall.Format("15:04 on 2006-01-02"),
		all[0].Format(time.RFC3339Nano), all[1].Format(time.RFC3339Nano))
}

// shown returns, in order, the points in time at which the clocks of a zone show the reading wall.
// Usually there is one. There is none if the clocks skip that reading when they are set forward,
// and there are two if the clocks repeat it when they are set back. For a skipped reading,
// unchanged is when the clocks would have shown it had they not been set forward.
func shown(wall time.Time, zone *time.Location) (all []time.Time, unchanged time.Time) {
	for _, days := range []int{1, -1} {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		unchanged = wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, now := unchanged.Zone(); now == offset && !slices.ContainsFunc(all, unchanged.Equal) {
			all = append([]time.Time{unchanged}, all...)
		}
	}
	return all, unchanged
}
