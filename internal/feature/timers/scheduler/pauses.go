package scheduler

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
)

// This file finds the outages in which the host has paused the process, as "docker pause" does.
// They show as missed heartbeats on the monotonic clock. A change of only the wall clock is no
// outage; see Jumps.

const (
	beatInterval   = 250 * time.Millisecond
	longestSilence = time.Second + beatInterval
)

// processStart is the origin of heartbeat.last.
var processStart = time.Now()

// A heartbeat is shared by the runs of all kinds.
type heartbeat struct {
	last atomic.Int64 // a time.Duration since processStart; 0 without a run

	mu   sync.Mutex // held while last is changed
	runs int
}

// startBeating notices pauses from now until ctx is done, in a goroutine that it adds to running.
// The first beat does not wait for that goroutine, which may start after the first timer has fired.
//
// Call it only with the system's clock: a pause takes none of a fake clock's time, and a test may
// skip weeks.
func (u *Uptime) startBeating(ctx context.Context, running *sync.WaitGroup) {
	h := &u.heart
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs++
	if h.runs == 1 {
		h.last.Store(int64(time.Since(processStart)))
	}
	running.Go(func() { u.keepBeating(ctx) })
}

// keepBeating beats until ctx is done, and then ends the run that startBeating has counted.
func (u *Uptime) keepBeating(ctx context.Context) {
	h := &u.heart
	for pace.Rest(ctx, beatInterval) == nil {
		u.beat()
	}
	u.beat()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs--
	if h.runs == 0 {
		h.last.Store(0)
	}
}

// noticePause records a pause that has just ended. After a pause, all goroutines wake up together,
// so one that needs the outages cannot wait for the next beat.
func (u *Uptime) noticePause() {
	if last := u.heart.last.Load(); last != 0 && time.Since(processStart)-time.Duration(last) > longestSilence {
		u.beat()
	}
}

// beat adds the time since the previous beat to the outages, if that is too long.
func (u *Uptime) beat() {
	h := &u.heart
	h.mu.Lock()
	defer h.mu.Unlock()
	last := time.Duration(h.last.Load())
	now := time.Since(processStart)
	if last == 0 {
		return
	}
	if silence := now - last; silence > longestSilence {
		u.outages.Paused(silence, u.env.Now)
		u.env.Notes.Log.Info("the process was paused, which DB.Downtime counts as an outage", "for", silence.Round(time.Millisecond))
		u.storeSoon()
	}
	h.last.Store(int64(now)) // Until now, other goroutines wait in noticePause.
}
