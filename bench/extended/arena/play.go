package arena

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/bench/internal/host"
)

// A Load is a number of rooms that play in real time. Each has a goroutine, and so has each of its
// connections. A match that ends is paid, and the room starts another.
type Load struct {
	Rooms       int
	Length      int           // the ticks in a match
	WarmUp      time.Duration // the rooms start at random times in its first five sixths
	Duration    time.Duration
	CPUProfile  io.Writer // if set, receives a profile of Duration and the final checkpoint
	HeapProfile io.Writer // if set, receives a profile of the live heap
}

// A Cost is what [Play] has measured, for the entire process.
type Cost struct {
	Tick     time.Duration // CPU time for a tick of one room, including a final checkpoint
	Playing  time.Duration // the same without that checkpoint
	Ran      float64       // the share of the due ticks that ran; a room skips those that it misses
	LiveHeap uint64        // bytes, before that checkpoint
}

// Play runs the load on the named server, whose files are in dir. There is a checkpoint before the
// measurement and one at its end, so that it contains all the work for its ticks and none for others.
func Play(ctx context.Context, name, dir string, l Load) (c Cost, err error) {
	s, err := open(name, dir)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	ctx, stop := context.WithCancelCause(ctx)
	h := &hall{Load: l, server: s, fail: stop}
	defer h.running.Wait()
	defer stop(nil)
	h.start = h.startByHand
	if typed, ok := s.(*typedServer); ok {
		if h.start, err = typed.runRooms(ctx, h.countTick); err != nil {
			return c, err
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range l.Rooms {
		first := time.Now().Add(time.Duration(random.Float64() * float64(l.WarmUp) * 5 / 6))
		h.running.Go(func() { h.run(ctx, first) })
	}
	return h.measure(ctx)
}

// A starter starts a match in real time.
type starter func(ctx context.Context, id string, s setup) (link, error)

// A hall is the rooms of a load.
type hall struct {
	Load
	server  server
	start   starter
	fail    func(error) // stops the load
	running sync.WaitGroup
	matches atomic.Int64
	ticks   atomic.Int64
}

func (h *hall) countTick() { h.ticks.Add(1) }

// run plays the matches of one room from the given time, until ctx is done.
func (h *hall) run(ctx context.Context, first time.Time) {
	time.Sleep(time.Until(first))
	for ctx.Err() == nil {
		id, s := matchSetup(int(h.matches.Add(1)), h.Length)
		l, err := h.start(ctx, id, s)
		if err != nil {
			h.fail(err)
			return
		}
		var connections sync.WaitGroup
		for seat := range uint8(seats) {
			connections.Go(func() {
				ctx, cancel := context.WithCancel(ctx) // A request has a context of its own.
				defer cancel()
				if err := connect(ctx, l, s, seat); err != nil {
					h.fail(err)
				}
			})
		}
		connections.Wait()
	}
}

func (h *hall) measure(ctx context.Context) (c Cost, err error) {
	if err := sleep(ctx, h.WarmUp); err != nil {
		return c, err
	}
	if err := h.server.checkpoint(); err != nil {
		return c, err
	}
	if h.CPUProfile != nil {
		if err := pprof.StartCPUProfile(h.CPUProfile); err != nil {
			return c, err
		}
		defer pprof.StopCPUProfile()
	}
	playing, err := h.during(func() error { return sleep(ctx, h.Duration) })
	if err != nil {
		return c, err
	}
	if c.LiveHeap, err = liveHeap(h.HeapProfile); err != nil {
		return c, err
	}
	last, err := h.during(h.server.checkpoint)
	if err != nil {
		return c, err
	}
	if playing.ticks == 0 {
		return c, errors.New("no tick ran during the measurement: make it longer")
	}
	c.Playing = playing.cpu / time.Duration(playing.ticks)
	// The rooms play on during the checkpoint, and what their ticks cost is not part of it.
	deferred := max(0, last.cpu-c.Playing*time.Duration(last.ticks))
	c.Tick = c.Playing + deferred/time.Duration(playing.ticks)
	c.Ran = float64(playing.ticks) / (playing.elapsed.Seconds() * ticksPerSecond * float64(h.Rooms))
	return c, context.Cause(ctx)
}

// usage is what happened in a period.
type usage struct {
	elapsed, cpu time.Duration
	ticks        int64
}

func (h *hall) during(fn func() error) (usage, error) {
	start, cpu, ticks := time.Now(), host.CPUTime(), h.ticks.Load()
	err := fn()
	return usage{time.Since(start), host.CPUTime() - cpu, h.ticks.Load() - ticks}, err
}

// liveHeap returns the size of the heap after a collection, and writes its profile to w unless that
// is nil.
func liveHeap(w io.Writer) (uint64, error) {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	if w == nil {
		return stats.HeapAlloc, nil
	}
	return stats.HeapAlloc, pprof.WriteHeapProfile(w)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
