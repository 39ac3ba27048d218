package cli

import (
	"bytes"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestMoment(t *testing.T) {
	var m pointFlag
	require.Error(t, m.Set("yesterday"))
	require.NoError(t, m.Set("40"))
	assert.Equal(t, savepoint.AtSeq(40), m.point())
	assert.False(t, m.isLatest())
	require.NoError(t, m.Set("latest"))
	assert.True(t, m.isLatest())
}

// TestVerbs_Moments tests every flag that takes a point in time. An empty value is rejected, and so
// is a future time, except by -until. A time of day that is still ahead today resolves to
// yesterday, and the command reports that.
func TestVerbs_Moments(t *testing.T) {
	parse := func(v *command, args ...string) (string, error) {
		var said bytes.Buffer
		c := newCall(&program{name: "savepoint"}, nil, &bytes.Buffer{}, &said)
		c.command = v
		for least, _ := v.arity(); least > 0; least-- {
			args = append(args, "x")
		}
		err := c.parse(args)
		return said.String(), err
	}
	later := time.Now().UTC().Add(90 * time.Second)
	tried, fraction := 0, map[bool]string{true: ".000000", false: ".999999"} // all flags except -since resolve to the end of the second
	for _, v := range commands() {
		newCall(&program{}, nil, &bytes.Buffer{}, &bytes.Buffer{}).flagSet(v).VisitAll(func(one *flag.Flag) {
			ahead := false
			switch value := one.Value.(type) {
			case *pointFlag:
			case *timeFlag:
				ahead = value.ahead
			default:
				return
			}
			tried++
			_, err := parse(v, "-"+one.Name, "")
			require.ErrorContains(t, err, "empty value", "%s -%s", v.name, one.Name)
			_, err = parse(v, "-"+one.Name, later.Add(24*time.Hour).Format(time.RFC3339))
			if ahead {
				require.NoError(t, err, "%s -%s", v.name, one.Name)
			} else {
				require.ErrorContains(t, err, "is in the future", "%s -%s", v.name, one.Name)
			}
			said, err := parse(v, "-"+one.Name, later.Format(time.TimeOnly))
			require.NoError(t, err)
			assert.Contains(t, said, "savepoint: -"+one.Name+" is "+later.Add(-24*time.Hour).Format(time.DateTime)+fraction[one.Name == "since"]+" UTC (23 hours ago)")
		})
	}
	assert.Greater(t, tried, 10)

	for _, name := range []string{"log", "ls", "query", "stats"} {
		v, _, err := findCommand([]string{name})
		require.NoError(t, err)
		_, err = parse(v, "-since", "1h", "-until", "2h")
		assert.ErrorContains(t, err, "is before -since")
		said, err := parse(v, "-until", later.Format(time.TimeOnly), "-since", later.Add(-time.Hour).Format(time.TimeOnly))
		require.NoError(t, err)
		assert.Contains(t, said, "-until is "+later.Format(time.DateTime)+fraction[false]+" UTC", "the end of a search is after its beginning")
	}
}

// TestRestore_Zero checks that position 0 is rejected rather than treated as the latest position.
func TestRestore_Zero(t *testing.T) {
	var errs bytes.Buffer
	assert.Equal(t, 2, Run(t.Context(), []string{"restore", t.TempDir() + "/new.db", "-from", t.TempDir(), "-to", "0"}, nil, &bytes.Buffer{}, &errs))
	assert.Contains(t, errs.String(), "the first position is 1")
}

// TestMoment_Here checks that the local time is shown if the time zone is not UTC.
func TestMoment_Here(t *testing.T) {
	defer func(l *time.Location) { time.Local = l }(time.Local)
	at := time.Date(2026, 12, 21, 23, 50, 0, 0, time.UTC)
	time.Local = time.UTC
	assert.Empty(t, here(at))
	time.Local = time.FixedZone("", 3600)
	assert.Equal(t, ", local time 2026-12-22 00:50:00 +0100", here(at))
}
