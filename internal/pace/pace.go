// Package pace limits the share of disk and processor time that background work uses, and spaces
// retries.
package pace

import (
	"context"
	"time"
)

// Rest sleeps for d and returns nil. If ctx is done first, it returns context.Cause(ctx).
func Rest(ctx context.Context, d time.Duration) error {
	if d <= 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Due returns how long to sleep so that the bytes processed since began do not exceed rate, in
// bytes per second. A rate of 0 means no limit.
func Due(rate, bytes int64, began time.Time) time.Duration {
	if rate <= 0 {
		return 0
	}
	return max(0, time.Duration(float64(bytes)/float64(rate)*float64(time.Second))-time.Since(began))
}

// Share returns how long to sleep after working for the given time, so that the work takes 1/parts
// of the total time. For example, with 4 parts it returns three times worked.
func Share(worked time.Duration, parts int) time.Duration { return worked * time.Duration(parts-1) }
