package cli

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/when"
)

// moment is a moment as users write it: a number, a time, or how long ago. The zero moment is the newest one. It is a flag.Value.
type moment struct {
	text   string
	number uint64    // of a record, or a position
	at     time.Time // zero: number counts
}

const momentHelp = "a number, " + when.Help

// groupedDigits matches a number as the commands print it, such as 1,206.
var groupedDigits = regexp.MustCompile(`^\d{1,3}(,\d{3})+$`)

var errEmpty = errors.New("it is empty: leave the flag out, or name a moment")

// Set implements flag.Value.
func (m *moment) Set(text string) error {
	*m = moment{text: text}
	switch text {
	case "": // a variable of a script that is not set
		return errEmpty
	case "latest":
		return nil
	}
	digits := text
	if groupedDigits.MatchString(text) {
		digits = strings.ReplaceAll(text, ",", "")
	}
	if n, err := strconv.ParseUint(digits, 10, 63); err == nil {
		m.number = n
		return nil
	}
	var err error
	m.at, err = when.UpTo(text, time.Now())
	return err
}

// String implements flag.Value.
func (m *moment) String() string { return m.text }

// newest reports whether no moment was given.
func (m *moment) newest() bool { return m.text == "" || m.text == "latest" }

// point returns the moment of a machine, where a number is that of a record.
func (m *moment) point() savepoint.Point {
	switch {
	case m.newest():
		return savepoint.Latest()
	case m.at.IsZero():
		return savepoint.AtSeq(m.number)
	}
	return savepoint.AtTime(m.at)
}

// timeFlag is a time as users write it. It is a flag.Value.
type timeFlag struct {
	time.Time
	text  string
	ahead bool // it may be in the future
}

// Set implements flag.Value.
func (t *timeFlag) Set(text string) (err error) {
	if text == "" {
		return errEmpty
	}
	read := when.Past
	if t.ahead {
		read = when.Until
	}
	t.text = text
	t.Time, err = read(text, time.Now())
	return err
}

// String implements flag.Value.
func (t *timeFlag) String() string {
	if t.IsZero() {
		return ""
	}
	return stamp(t.Time)
}

// sayMoments prints which moments the flags with times name: a time of day is one of many, and the clock on the wall may be that of another zone.
func sayMoments(c *call, f *flag.FlagSet, about string) error {
	times := map[string]time.Time{}
	f.Visit(func(one *flag.Flag) {
		switch v := one.Value.(type) {
		case *moment:
			times[one.Name] = v.at
		case *timeFlag:
			if v.ahead && v.Before(times["since"]) { // flags are visited by name
				if next, ok := when.Next(v.text, times["since"]); ok { // -since 08:00 -until 20:00 at noon
					v.Time = next
				}
			}
			times[one.Name] = v.Time
		}
	})
	if since, until := times["since"], times["until"]; !until.IsZero() && since.After(until) {
		return wrongf("%s-until %s is before -since %s", about, exactly(until), exactly(since))
	}
	for _, name := range slices.Sorted(maps.Keys(times)) {
		if t := times[name]; !t.IsZero() {
			c.note("-%s is %s%s", name, exactly(t), here(t))
		}
	}
	return nil
}

// here returns what the clocks of this machine show at a moment, unless that is UTC.
func here(t time.Time) string {
	if _, offset := t.Local().Zone(); offset == 0 {
		return ""
	}
	return ", here " + t.Local().Format("2006-01-02 15:04:05 -0700")
}

// timeIn returns the time that a value of another program means: a text, or a number of seconds since 1970. It is zero for no value, and for a date with
// question marks, as PGN has them.
func timeIn(v any) (time.Time, error) {
	switch v := v.(type) {
	case nil:
		return time.Time{}, nil
	case int64:
		return when.Count(v)
	case float64:
		return when.Number(v)
	case string:
		if v == "" || strings.Contains(v, "?") {
			return time.Time{}, nil
		}
		return when.Date(v)
	}
	return time.Time{}, fmt.Errorf("%v is no time: use a date and time, or a number of seconds since 1970", v)
}

// stamp returns a time to the second, in UTC.
func stamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.DateTime)
}

// exactly returns a time to the microsecond, and how long ago it was.
func exactly(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.UTC().Format("2006-01-02 15:04:05.000000 UTC") + ago(time.Since(t))
}

// ago returns how long ago something was, in its largest unit.
func ago(d time.Duration) string {
	for _, u := range []struct {
		unit time.Duration
		name string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}} {
		if n := int(d / u.unit); n > 0 {
			return " (" + count(n, u.name) + " ago)"
		}
	}
	return ""
}
