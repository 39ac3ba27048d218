package pace

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestYielder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var activity atomic.Int64
		// slept simulates a second of work, and returns how long y slept during it.
		slept := func(y *Yielder, active int64) time.Duration {
			began := time.Now()
			for range 10_000 {
				time.Sleep(100 * time.Microsecond)
				activity.Add(active)
				y.Yield()
			}
			return time.Since(began) - time.Second
		}
		y := NewYielder(&activity)
		for _, c := range []struct {
			name   string
			y      *Yielder
			active int64
			want   time.Duration
		}{
			{"without activity", y, 0, 0},
			{"with activity", y, 1, time.Second},
			{"after activity", y, 0, yieldQuiet/2 - yieldSlice},
			{"nil", nil, 1, 0},
		} {
			if got := slept(c.y, c.active); got != c.want {
				t.Errorf("%s: slept for %v, want %v", c.name, got, c.want)
			}
		}
	})
}
