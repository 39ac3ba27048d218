package continuous

import (
	"context"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// The limits of a ReadAhead.
const (
	segmentRequests = 32 // the maximum number of concurrent requests
	// changeMemory is about the size of an engine.Change.
	changeMemory = 96
)

var (
	AheadSegments = threshold.New("backup.aheadSegments", 4096, 1) // the maximum number of segments requested but not yet consumed

	// AheadBytes limits the memory of the segments that have been requested but not yet consumed.
	// The size of a segment is unknown until it arrives, so it is estimated from recent segments.
	// If the estimate is too low, the limit can be exceeded. No more requests are then made until
	// enough segments have been consumed. A memory limit lowers it.
	AheadBytes = threshold.New("backup.aheadBytes", 64<<20, 256)
)

// PlacedSegment is a segment and its generation.
type PlacedSegment struct {
	Generation *Generation
	Segment
}

// Fetched is the result of reading a segment.
type Fetched struct {
	PlacedSegment
	Changes []engine.Change
	Err     error
}

func (f *Fetched) bytes() (n int) {
	for i := range f.Changes {
		n += len(f.Changes[i].Bytes) + changeMemory
	}
	return n
}

// ReadAhead reads segments concurrently and delivers them in order.
type ReadAhead struct {
	Results chan *Fetched // closed after the last one, or when the context is done
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// StartReadAhead starts reading the segments in plan in the background. The caller must call Stop
// on the result.
func StartReadAhead(ctx context.Context, c *Client, plan []PlacedSegment) *ReadAhead {
	a := &ReadAhead{Results: make(chan *Fetched)}
	ctx, a.cancel = context.WithCancel(ctx)
	a.running.Go(func() { a.run(ctx, c, plan) })
	return a
}

// Stop cancels the remaining requests, and waits for them.
func (a *ReadAhead) Stop() {
	a.cancel()
	a.running.Wait()
}

func (a *ReadAhead) run(ctx context.Context, c *Client, plan []PlacedSegment) {
	defer close(a.Results)
	var window []*Fetched       // requested and not yet taken
	sizes := map[*Fetched]int{} // the sizes of the segments in window that have arrived
	arrived := make(chan *Fetched, segmentRequests)
	held := 0
	estimate := SegmentSize
	limit := budget.ReadAhead.AtMost(int64(AheadBytes))
	claim := budget.ReadAhead.Claim()
	defer claim.Hold(0)
	hasRoom := func() bool {
		if len(window) == 0 {
			return true
		}
		requests := len(window) - len(sizes) + 1 // including the next one
		fitsInMemory := int64(held+requests*estimate) <= claim.AtMost(limit)
		return requests <= segmentRequests && len(window) < AheadSegments && fitsInMemory
	}
	for len(plan)+len(window) > 0 {
		for ; len(plan) > 0 && hasRoom(); plan = plan[1:] {
			f := &Fetched{PlacedSegment: plan[0]}
			window = append(window, f)
			a.running.Go(func() {
				_, f.Changes, f.Err = f.Generation.ReadSegment(ctx, c, &f.Segment)
				arrived <- f
			})
		}
		claim.Hold(int64(held + (len(window)-len(sizes))*estimate))
		first := window[0]
		var results chan<- *Fetched
		if _, ok := sizes[first]; ok {
			results = a.Results
		}
		select {
		case f := <-arrived:
			size := f.bytes()
			sizes[f] = size
			held += size
			estimate = max(size, estimate-estimate/4)
		case results <- first:
			held -= sizes[first]
			delete(sizes, first)
			window[0] = nil
			window = window[1:]
		case <-ctx.Done():
			return
		}
	}
}
