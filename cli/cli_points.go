package cli

import (
	"errors"
	"flag"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// A pointFlag is a flag.Value for a point in time: a number, a time, or a duration before now. The
// zero value means the latest point.
type pointFlag struct {
	text   string
	number uint64    // a seq or a position
	at     time.Time // if zero, number applies
}

const pointHelp = "a number, " + timeparse.Help

// groupedDigits matches a number as the commands print it, such as 1,206.
var groupedDigits = regexp.MustCompile(`^\d{1,3}(,\d{3})+$`)

var errEmpty = errors.New("empty value: specify a point in time, or omit the flag")

// Set implements flag.Value.
func (p *pointFlag) Set(text string) error {
	*p = pointFlag{text: text}
	switch text {
	case "": // probably an unset variable in a script
		return errEmpty
	case "latest":
		return nil
	}
	digits := text
	if groupedDigits.MatchString(text) {
		digits = strings.ReplaceAll(text, ",", "")
	}
	if n, err := strconv.ParseUint(digits, 10, 63); err == nil {
		p.number = n
		return nil
	}
	var err error
	p.at, err = timeparse.UpTo(text, time.Now())
	return err
}

// String implements flag.Value.
func (p *pointFlag) String() string { return p.text }

// isLatest reports whether p means the latest point.
func (p *pointFlag) isLatest() bool { return p.text == "" || p.text == "latest" }

// point returns p as a point in a machine's history, where a number is a seq.
func (p *pointFlag) point() savepoint.Point {
	switch {
	case p.isLatest():
		return savepoint.Latest()
	case p.at.IsZero():
		return savepoint.AtSeq(p.number)
	}
	return savepoint.AtTime(p.at)
}

// A timeFlag is a flag.Value for a time.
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
	read := timeparse.Past
	if t.ahead {
		read = timeparse.Until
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

// reportTimes prints the time that each time flag resolved to, because a time of day does not
// specify the day, and the user may be in a different time zone. It returns an error if -until is
// before -since.
func reportTimes(c *call, f *flag.FlagSet, about string) error {
	times := map[string]time.Time{}
	f.Visit(func(one *flag.Flag) {
		switch v := one.Value.(type) {
		case *pointFlag:
			times[one.Name] = v.at
		case *timeFlag:
			if v.ahead && v.Before(times["since"]) { // flags are visited in lexical order, so since is already set
				if next, ok := timeparse.Next(v.text, times["since"]); ok { // for example, -since 08:00 -until 20:00, run at noon
					v.Time = next
				}
			}
			times[one.Name] = v.Time
		}
	})
	if since, until := times["since"], times["until"]; !until.IsZero() && since.After(until) {
		return usageErrorf("%s-until %s is before -since %s", about, exactly(until), exactly(since))
	}
	for _, name := range slices.Sorted(maps.Keys(times)) {
		if t := times[name]; !t.IsZero() {
			c.note("-%s is %s%s", name, exactly(t), here(t))
		}
	}
	return nil
}

// here formats t in the local time zone, or returns "" if that zone is UTC.
func here(t time.Time) string {
	if _, offset := t.Local().Zone(); offset == 0 {
		return ""
	}
	return ", local time " + t.Local().Format("2006-01-02 15:04:05 -0700")
}

// stamp formats t in UTC, to the second.
func stamp(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format(time.DateTime)
}

// exactly formats t in UTC, to the microsecond, followed by how long ago it was.
func exactly(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.UTC().Format("2006-01-02 15:04:05.000000 UTC") + ago(time.Since(t))
}

// ago formats an age in its largest unit, as in " (3 days ago)". It returns "" for less than a
// second.
func ago(d time.Duration) string {
	for _, u := range []struct {
		unit time.Duration
		name string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}} {
		if n := int(d / u.unit); n > 0 {
			return " (" + term.Count(n, u.name) + " ago)"
		}
	}
	return ""
}
