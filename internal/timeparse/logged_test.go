package timeparse_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/timeparse"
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
