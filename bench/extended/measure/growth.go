package measure

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// Grown holds the cost of operations in a database of a given size.
type Grown struct {
	Alone     float64       // durable appends per second with one writer
	Many      float64       // the same with 64 writers
	Load      time.Duration // time per event to load an entire machine; 0 if the database cannot load a single machine
	Open      time.Duration // after a clean close
	FileBytes float64       // bytes per event
	File      int64         // bytes
	Idle      int64         // bytes of anonymous memory that the open database uses while idle
}

// Grow fills a database with the given number of events per machine and measures it.
func Grow(p peer.Peer, dir string, load *workload.Load, machines, events int, d time.Duration) (g Grown, err error) {
	s, err := p.Open(dir, load)
	if err != nil {
		return g, fmt.Errorf("%s: %w", p.Name, err)
	}
	defer func() {
		if s != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := Fill(s, load, 0, machines, 1, uint64(events)); err != nil {
		return g, fmt.Errorf("%s: fill: %w", p.Name, err)
	}
	if g.Load, err = loadEach(s, machines, d/4); err != nil {
		return g, fmt.Errorf("%s: load: %w", p.Name, err)
	}
	run := newAppending(s, load, Appending{Machines: machines, Duration: d})
	for i := range run.seqs {
		run.seqs[i] = uint64(events)
	}
	total := int64(machines * events)
	for _, writers := range []int{1, 64} {
		run.o.Writers = writers
		run.stop.Store(false)
		run.events.Store(0)
		if err := run.durable(); err != nil {
			return g, fmt.Errorf("%s: %w", p.Name, err)
		}
		total += run.result.Events
		g.Many = run.result.Acked
		if writers == 1 {
			g.Alone = run.result.Acked
		}
	}
	err, s = s.Close(), nil
	if err != nil {
		return g, err
	}
	g.File = Allocated(dir)
	g.FileBytes = float64(g.File) / float64(total)
	opened, err := timeOpen(p, dir, load)
	g.Open = opened.Time + opened.Check
	if err != nil {
		return g, err
	}
	g.Idle, err = idle(p, dir, load)
	return g, err
}

// startupTime is how long a newly opened database is given to finish its background work.
const startupTime = 5 * time.Second

// idle returns how much memory a database uses while it is open and idle.
func idle(p peer.Peer, dir string, load *workload.Load) (bytes int64, err error) {
	debug.FreeOSMemory()
	before := status("RssAnon:")
	s, err := p.Open(dir, load)
	if err != nil {
		return 0, err
	}
	time.Sleep(startupTime)
	debug.FreeOSMemory()
	return max(status("RssAnon:")-before, 0), s.Close()
}

// loadEach loads random machines sequentially for the duration d, and returns the mean time per
// event.
func loadEach(s peer.Store, machines int, d time.Duration) (time.Duration, error) {
	r, ok := peer.CanRead(s)
	if !ok {
		return 0, nil
	}
	random := rand.New(rand.NewPCG(5, 7))
	start, n := time.Now(), 0
	for time.Since(start) < d {
		if _, err := r.Read(workload.Key(random.IntN(machines)), func([]byte) { n++ }); err != nil {
			return 0, err
		}
	}
	return time.Since(start) / time.Duration(max(n, 1)), nil
}
