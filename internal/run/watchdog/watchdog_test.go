package watchdog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestWatchdog_ReportsOnlySlowCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen []time.Duration
		w := New(time.Second, func(took time.Duration) bool {
			seen = append(seen, took)
			return took < 2*time.Second
		})
		call := func(lasts time.Duration) (time.Duration, bool) {
			w.Begin()
			time.Sleep(lasts)
			return w.End()
		}
		for range 2 {
			seen = nil
			for range 5 { // The timer of one call fires during the next.
				_, reported := call(700 * time.Millisecond)
				assert.False(t, reported)
			}
			assert.Empty(t, seen)

			took, reported := call(time.Minute)
			assert.True(t, reported)
			assert.Equal(t, time.Minute, took)
			assert.Equal(t, []time.Duration{time.Second, 2 * time.Second}, seen)
			time.Sleep(time.Minute)
		}
	})
}
