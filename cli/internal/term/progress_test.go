package term

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// TestProgress_Line checks that with a known total, the line shows the remaining time, and a bar on
// a terminal or a percentage elsewhere.
func TestProgress_Line(t *testing.T) {
	for _, test := range []struct {
		noun        string
		done, total int64
		took        time.Duration
		bar         bool
		want        string
	}{
		{"machine", 0, 100, 3 * time.Second, true, "3s"},
		{"machine", 25, 100, 10 * time.Second, true, "[=====               ] 25 machines, 2 machines per second, 30s left"},
		{"machine", 25, 100, 10 * time.Second, false, "25 %: 25 machines, 2 machines per second, 30s left"},
		{"machine", 300, 100, 10 * time.Second, false, "100 %: 300 machines, 30 machines per second, 0s left"},
		{"record", 25_000, 0, 10 * time.Second, true, "25,000 records, 2,500 records per second"},
		{"", 3 << 30, 4 << 30, time.Minute, true, "[===============     ] 3.00 GiB, 51.2 MiB per second, 20s left"},
	} {
		p := Progress{Noun: test.noun}
		p.Set(test.done, test.total)
		assert.Equal(t, test.want, p.Line(test.took, test.bar))
		assert.Less(t, len(p.Line(test.took, true)), Width)
	}
}

// TestProgress_Rate checks that the remaining time is estimated from the last few seconds, because
// the stages of a command differ in speed.
func TestProgress_Rate(t *testing.T) {
	var p Progress
	for second := range int64(41) {
		p.Set(second*1000, 100_000)
		if second > 20 {
			p.Set(20_000+(second-20)*10, 100_000)
		}
		p.Line(time.Duration(second)*time.Second, true)
	}
	assert.Contains(t, p.Line(40*time.Second, false), ", 10 bytes per second, 2h13m0s left")
	assert.Contains(t, p.Line(time.Minute, false), "0 bytes per second", "and no time left")
}
