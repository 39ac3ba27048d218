package timeparse_test

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/text/timeparse"
)

func TestLogged(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct{ text, format, want string }{
		{"20250722", "", "2025-07-22T00:00:00Z"},
		{"20250722.0", "", "2025-07-22T00:00:00Z"},
		{"202507221922", "", "2025-07-22T19:22:00Z"},
		{"20250722192255", "", "2025-07-22T19:22:55Z"},
		{"20250722192255.5", "", "2025-07-22T19:22:55.5Z"},
		{"20250722192255123", "", "2025-07-22T19:22:55.123Z"},
		{"1753212175,25", "", "2025-07-22T19:22:55.25Z"},
		{"1753212175250", "", "2025-07-22T19:22:55.25Z"},
		{"20250722", "s", "1970-08-23T09:12:02Z"},
		{"-1.5", "s", "1969-12-31T23:59:58.5Z"},
		{"1500", "ms", "1970-01-01T00:00:01.5Z"},
		{"1500", "us", "1970-01-01T00:00:00.0015Z"},
		{"1500", "ns", "1970-01-01T00:00:00.000001Z"},
		{"45860.8075810185", "spreadsheet", "2025-07-22T19:22:55Z"},
		{"01.02.2025 19:22", "dmy", "2025-02-01T19:22:00Z"},
		{"1/2/2025, 12:22:55 AM", "mdy", "2025-01-02T00:22:55Z"},
		{"1/2/2025 7:22 PM", "mdy", "2025-01-02T19:22:00Z"},
		{"2025-07-22", "dmy", "2025-07-22T00:00:00Z"},
	} {
		got, err := timeparse.Logged(c.text, c.format, now)
		assert.NoError(t, err, c.text)
		assert.Equal(t, c.want, got.Format(time.RFC3339Nano), c.text)
	}
	for _, text := range []string{"0", "2025", "45860.5", "20250231", "20250722.5", "22072025", "2025072219", "250722192255",
		"01072025192255", "22072025192255", "01/02/2025"} {
		_, err := timeparse.Logged(text, "", now)
		assert.ErrorAs(t, err, new(*timeparse.AmbiguousError), text)
	}
	for text, format := range map[string]string{"22/07/2025": "mdy", "1/2/2025 13:00 PM": "mdy", "1753212175250": "spreadsheet"} {
		_, err := timeparse.Logged(text, format, now)
		assert.Error(t, err, text)
	}
}

// An offset after UTC or GMT must not be ignored, as the abbreviation after an offset is.
func TestLogged_OffsetAfterUTC(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, text := range []string{"2025-07-22 19:22 GMT +0200", "7/22/2025 7:22 PM UTC -5", "2025-07-22T19:22Z +02"} {
		_, err := timeparse.Logged(text, "mdy", now)
		assert.ErrorContains(t, err, "two time zones", text)
	}
	for _, text := range []string{"2025-07-22 19:22:00 +0200 +02", "2025-07-22 17:22:00 +0000 UTC m=+0.1"} {
		got, err := timeparse.Logged(text, "", now)
		assert.NoError(t, err)
		assert.Equal(t, "2025-07-22T17:22:00Z", got.Format(time.RFC3339), text)
	}
}

// TestLogged_TwelveHours combines every form of a date with twelve-hour clocks and with zones.
func TestLogged_TwelveHours(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	check := func(text, format, clock string) {
		for zone, offset := range map[string]string{"": "Z", "Z": "Z", " UTC": "Z", " +02:00": "+02:00", "-0330": "-03:30", " America/Chicago": "-05:00"} {
			want, err := time.Parse(time.RFC3339, "2025-07-22T"+clock+offset)
			assert.NoError(t, err)
			got, err := timeparse.Logged(text+zone, format, now)
			assert.NoError(t, err, text+zone)
			assert.Equal(t, want.UTC(), got, text+zone)
		}
	}
	for date, format := range map[string]string{"2025-07-22 ": "", "2025/7/22, ": "mdy", "7/22/2025 ": "mdy", "7/22/2025, ": "mdy", "22.07.2025 ": "dmy"} {
		for text, clock := range map[string]string{
			"7:22:55 PM": "19:22:55", "07:22:55.5 AM": "07:22:55.5", "12:05 AM": "00:05:00", "12:05 PM": "12:05:00",
			"7:22pm": "19:22:00", "7:22 p.m.": "19:22:00", "7:22\u202fPM": "19:22:00", "11 PM": "23:00:00", "7am": "07:00:00",
		} {
			check(date+text, format, clock)
		}
	}
	for _, text := range []string{"2025-07-22T07:22:00 PM", "20250722T0722 PM", "202507220722 PM", "20250722072200000PM", "20250722192200"} {
		check(text, "", "19:22:00")
	}
	for _, date := range []string{"2025-07-22", "7/22/2025"} {
		for _, clock := range []string{" 7:22 UTC PM", " 9:22 +02:00 PM", " 2:22 America/Chicago PM"} {
			got, err := timeparse.Logged(date+clock, "mdy", now)
			assert.NoError(t, err, date+clock)
			assert.Equal(t, "2025-07-22T19:22:00Z", got.Format(time.RFC3339), date+clock)
		}
		for _, clock := range []string{" PM", " 0:22 AM", " 13:22 PM", " 19:22 UTC AM", " 7:22 PM UTC AM", " 7:22 PM CST"} {
			_, err := timeparse.Logged(date+clock, "mdy", now)
			assert.Error(t, err, date+clock)
		}
	}
	evening, err := timeparse.Past("08:30 PM", now)
	assert.NoError(t, err)
	assert.Equal(t, "2025-12-31T20:30:00Z", evening.Format(time.RFC3339))
	_, err = timeparse.Logged("11/2/2025 1:30 AM America/Chicago", "mdy", now)
	assert.ErrorContains(t, err, "occurred twice")
}
