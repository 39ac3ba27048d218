package timeparse_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // the same time zone rules on every host

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

// printed lists the formats in which programs print times.
var printed = map[string]func(time.Time) string{
	"RFC 3339":         func(t time.Time) string { return t.Format(time.RFC3339Nano) },
	"in small letters": func(t time.Time) string { return strings.ToLower(t.UTC().Format(time.RFC3339Nano)) },
	"a blank":          func(t time.Time) string { return t.Format("2006-01-02 15:04:05.000000Z07:00") },
	"Java":             func(t time.Time) string { return t.Format("2006-01-02T15:04:05.000000Z07:00") + "[Europe/Berlin]" },
	"Python":           func(t time.Time) string { return t.Format("2006-01-02 15:04:05.000000-07:00") },
	"Python's log":     func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05,000000") },
	"PostgreSQL": func(t time.Time) string {
		return strings.TrimSuffix(t.Format("2006-01-02 15:04:05.999999-07:00"), ":00")
	},
	"Go":                 func(t time.Time) string { return t.String() },
	"Go, just taken":     func(t time.Time) string { return t.String() + " m=+0.100000001" },
	"Go's log":           func(t time.Time) string { return t.UTC().Format("2006/01/02 15:04:05.000000") },
	"ls":                 func(t time.Time) string { return t.Format("2006-01-02 15:04:05.000000000 -0700") },
	"this command":       func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000000 UTC") },
	"names of backups":   func(t time.Time) string { return t.UTC().Format("20060102T150405.000000Z") },
	"points":             func(t time.Time) string { return t.UTC().Format("2006.01.02 15:04:05.000000") },
	"seconds since 1970": func(t time.Time) string { return fmt.Sprintf("%d.%06d", t.Unix(), t.Nanosecond()/1000) },
	"nanoseconds":        func(t time.Time) string { return fmt.Sprint(t.UnixNano()) },
	"microseconds":       func(t time.Time) string { return fmt.Sprint(t.UnixMicro()) },
}

// TestDate prints times in every format, with arbitrary offsets, and parses them again.
func TestDate(t *testing.T) {
	rng := rand.New(rand.NewPCG(long.Seed(t), 1))
	now := time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)
	for range long.N(t, 300, 30_000) {
		at := time.UnixMicro(1e15 + rng.Int64N(3e15)).UTC()
		zone := time.FixedZone([]string{"", "CET", "EST"}[rng.IntN(3)], (rng.IntN(105)-48)*900)
		for name, print := range printed {
			text := print(at.In(zone))
			got, err := timeparse.Date(text)
			require.NoError(t, err, "%s: %s", name, text)
			require.Equal(t, at, got, "%s: %s", name, text)
			if !strings.Contains(name, "seconds") {
				got, err = timeparse.Past(text, now)
				require.NoError(t, err, "%s: %s", name, text)
				require.Equal(t, at, got, "%s: %s", name, text)
			}
		}
		for unit, v := range map[string]float64{"seconds": float64(at.UnixMicro()) / 1e6, "milliseconds": float64(at.UnixMicro()) / 1e3, "microseconds": float64(at.UnixMicro())} {
			got, err := timeparse.Number(v)
			require.NoError(t, err)
			require.Equal(t, at, got, unit)
		}
	}
}

// TestUpTo checks that printing a time, with any number of fractional digits, and parsing it with
// UpTo never yields an earlier time.
func TestUpTo(t *testing.T) {
	rng := rand.New(rand.NewPCG(long.Seed(t), 1))
	now := time.Date(2026, 12, 22, 12, 0, 0, 500_000_000, time.UTC)
	for range 300 {
		at := now.Add(-time.Duration(rng.Int64N(int64(3 * time.Hour)))).Truncate(time.Microsecond)
		for _, form := range []string{time.DateTime, "15:04:05", "2006-01-02 15:04:05.0", "15:04:05.000", "2006-01-02T15:04:05.000000Z"} {
			got, err := timeparse.UpTo(at.Format(form), now)
			require.NoError(t, err)
			require.False(t, at.After(got) || got.After(now), "%s as %s is %s", at, at.Format(form), got)
			require.Equal(t, at.Format(form), got.Format(form))
		}
	}
	for text, want := range map[string]string{"12:00:00": "12:00:00.5", "11:59:59": "11:59:59.999999", "11:59": "11:59:00", "2026-12-22": "00:00:00", "10m": "11:50:00.5"} {
		got, err := timeparse.UpTo(text, now)
		require.NoError(t, err)
		assert.Equal(t, want, got.Format("15:04:05.999999"), text)
	}
	_, err := timeparse.UpTo("2026-12-22 12:00:01", now)
	assert.ErrorContains(t, err, "in the future")
}

func TestPast(t *testing.T) {
	now := time.Date(2026, 12, 22, 0, 10, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"2026-12-21": "2026-12-21 00:00:00", "2026-12-21 08:30": "2026-12-21 08:30:00", "2026-12-21T8:30": "2026-12-21 08:30:00", "20261221": "2026-12-21 00:00:00",
		"00:10": "2026-12-22 00:10:00", "0:09:59.5": "2026-12-22 00:09:59.5", "00:11": "2026-12-21 00:11:00", "23:50": "2026-12-21 23:50:00", "23:50 UTC": "2026-12-21 23:50:00",
		"01:05+01:00": "2026-12-22 00:05:00", "01:15 Europe/Berlin": "2026-12-21 00:15:00", "2026-12-22 01:05 Europe/Berlin": "2026-12-22 00:05:00",
		"10m": "2026-12-22 00:00:00", "-10m": "2026-12-22 00:00:00", "1d": "2026-12-21 00:10:00", "1w1d10m": "2026-12-14 00:00:00",
	} {
		got, err := timeparse.Past(text, now)
		require.NoError(t, err, text)
		assert.Equal(t, want, got.Format("2006-01-02 15:04:05.999"), text)
	}
	for text, want := range map[string]string{
		"2026-12-22 00:11": "is in the future: it is 2026-12-22 00:10:00 UTC now", "2026-12-23": "in the future",
		"": "not a point in time", "yesterday": "not a point in time", "24:00": "not a point in time", "2026-02-29": "not a point in time", "2026-13-01": "not a point in time", "08:60": "not a point in time", "2026-12-21-03": "not a point in time",
		"--10m": "not a point in time", "+10m": "not a point in time", "1d-2h": "not a point in time", "9999w99999d": "not a point in time", "2026121": "not a point in time", "12": "not a point in time",
		"08:30 CET": "is not a time zone", "20:30 PM": "not a point in time", "08:30 Europe/Atlantis": "unknown on this host", "08:30+25:00": "not a valid time zone offset", "08:30+01:75": "not a valid time zone offset",
	} {
		_, err := timeparse.Past(text, now)
		assert.ErrorContains(t, err, want, text)
	}
	for _, text := range []string{"08:30", "10m", "1957", "soon"} {
		_, err := timeparse.Date(text)
		assert.ErrorContains(t, err, text+" is not a time", "only a person means such a text")
	}
}

// TestPast_ClocksChange checks daylight saving transitions, at which a time of day may not exist or
// may occur twice.
func TestPast_ClocksChange(t *testing.T) {
	const spring, autumn = "2026-03-29T", "2026-10-25T" // at 01:00 UTC in Berlin: from 02:00 to 03:00, and from 03:00 to 02:00
	for _, c := range []struct{ now, text, want string }{
		{spring + "12:00:00Z", "01:59 Europe/Berlin", "2026-03-29T00:59:00Z"},
		{spring + "12:00:00Z", "02:30 Europe/Berlin", "02:30 on 2026-03-29 does not exist"},
		{spring + "12:00:00Z", "2026-03-29 02:30 Europe/Berlin", "02:30 on 2026-03-29 does not exist"},
		{spring + "12:00:00Z", "03:00 Europe/Berlin", "2026-03-29T01:00:00Z"},
		{spring + "00:30:00Z", "02:30 Europe/Berlin", "2026-03-28T01:30:00Z"}, // the previous day had a 02:30
		{autumn + "00:45:00Z", "02:30 Europe/Berlin", "2026-10-25T00:30:00Z"}, // it has occurred only once so far
		{autumn + "12:00:00Z", "02:30 Europe/Berlin", "02:30 on 2026-10-25 occurred twice in this time zone, because the clocks were put back: use 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"},
		{autumn + "12:00:00Z", "2026-10-25 02:30 Europe/Berlin", "twice"},
		{autumn + "12:00:00Z", "2026-10-25 02:30+01:00", "2026-10-25T01:30:00Z"},
		{autumn + "12:00:00Z", "03:00 Europe/Berlin", "2026-10-25T02:00:00Z"},
		{autumn + "12:00:00Z", "2018-11-04 America/Sao_Paulo", "2018-11-04T03:00:00Z"}, // the day began at 01:00
	} {
		now, err := time.Parse(time.RFC3339, c.now)
		require.NoError(t, err)
		got, err := timeparse.Past(c.text, now)
		if err != nil {
			assert.ErrorContains(t, err, c.want)
			continue
		}
		assert.Equal(t, c.want, got.Format(time.RFC3339), "%s at %s", c.text, c.now)
	}
}
