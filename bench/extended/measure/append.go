package measure

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
	"github.com/liap-tui/savepoint/bench/internal/host"
	"github.com/liap-tui/savepoint/bench/internal/latency"
)

// Appending configures a load of appends.
type Appending struct {
	Machines int
	Writers  int           // goroutines that wait for each append
	Duration time.Duration // the length of the measurement
	Events   int           // if positive, the Writers share this many appends, and Duration is ignored
}

// Appended is the result of Append.
type Appended struct {
	Rate      float64 // appends per second, including the time for the work that the database has deferred
	Acked     float64 // appends per second while the writers ran
	Events    int64
	P50, P99  time.Duration
	Processor time.Duration // the process's CPU time per event, including the load generator and deferred work
	FileBytes int64         // the size on disk after the close, for all Total events
	Memory    Memory        // the peak increase, before the close
	Total     int64         // events in the database, including the initial fill
}

// Append opens the peer in dir, appends the first event of each machine, measures the appends
// of o, and closes the peer. In a CPU profile, all of its samples have the label "peer",
// including those from the peer's own goroutines.
func Append(p peer.Peer, dir string, load *workload.Load, o Appending) (r Appended, err error) {
	pprof.Do(context.Background(), pprof.Labels("peer", p.Name), func(context.Context) { r, err = appendTo(p, dir, load, o) })
	return r, err
}

func appendTo(p peer.Peer, dir string, load *workload.Load, o Appending) (r Appended, err error) {
	memory := sync.OnceValue(watchGrowth().end)
	defer memory()
	s, err := p.Open(dir, load)
	if err != nil {
		return r, fmt.Errorf("%s: %w", p.Name, err)
	}
	defer func() {
		if s != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := Fill(s, 0, o.Machines, 1, 1); err != nil {
		return r, fmt.Errorf("%s: fill: %w", p.Name, err)
	}
	if err := peer.Checkpoint(s); err != nil {
		return r, fmt.Errorf("%s: %w", p.Name, err)
	}
	run := newAppending(s, o)
	if err := run.durable(); err != nil {
		return r, fmt.Errorf("%s: %w", p.Name, err)
	}
	r = run.result
	r.Memory = memory()
	err, s = s.Close(), nil
	r.FileBytes, r.Total = Allocated(dir), r.Events+int64(o.Machines)
	return r, err
}

// Fill stores records for the machines first to end-1, in large batches. Each gets the seqs in the
// range [from, last].
func Fill(s peer.Store, first, end int, from, last uint64) error {
	const many = 2000
	var batch []peer.Append
	flush := func() error {
		as := make([]*peer.Append, len(batch))
		for i := range batch {
			as[i] = &batch[i]
		}
		if err := s.Batch(as); err != nil {
			return err
		}
		for i := range batch {
			if batch[i].Err != nil {
				return batch[i].Err
			}
		}
		batch = batch[:0]
		return nil
	}
	for seq := from; seq <= last; seq++ {
		for m := first; m < end; m++ {
			batch = append(batch, peer.Append{Number: m, Seq: seq})
			if len(batch) == many {
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

// appending is a database under load.
type appending struct {
	s       peer.Store
	o       Appending
	seqs    []uint64     // by machine; used only by the machine's writer, or under its lock
	locks   []sync.Mutex // used if writers share machines
	stop    atomic.Bool
	events  atomic.Int64
	used    time.Duration // CPU time used before the load
	result  Appended
	latency latency.Histogram
}

func newAppending(s peer.Store, o Appending) *appending {
	r := &appending{s: s, o: o, used: host.ProcessorTime()}
	r.seqs, r.locks = make([]uint64, o.Machines), make([]sync.Mutex, o.Machines)
	for i := range r.seqs {
		r.seqs[i] = 1
	}
	return r
}

// next sets a to the next append of a machine.
func (r *appending) next(a *peer.Append, machine int) {
	r.seqs[machine]++
	a.Number, a.Seq = machine, r.seqs[machine]
}

// durable starts writers that wait for each of their appends. With at least as many machines as
// writers, each writer has its own machines and all machines are used evenly; otherwise writers
// share machines.
func (r *appending) durable() error {
	var mu sync.Mutex
	var errs []error
	var all sync.WaitGroup
	start := time.Now()
	if r.o.Events == 0 {
		timer := time.AfterFunc(r.o.Duration, func() { r.stop.Store(true) })
		defer timer.Stop()
	}
	for w := range r.o.Writers {
		all.Go(func() {
			var l latency.Histogram
			n, err := r.write(w, &l)
			r.events.Add(n)
			mu.Lock()
			defer mu.Unlock()
			r.latency.Merge(&l)
			if err != nil {
				r.stop.Store(true)
				errs = append(errs, err)
			}
		})
	}
	all.Wait()
	return errors.Join(append(errs, r.finish(start))...)
}

func (r *appending) write(w int, l *latency.Histogram) (n int64, err error) {
	var a peer.Append
	random := rand.New(rand.NewPCG(uint64(w), 7))
	shared := r.o.Machines < r.o.Writers
	if !shared {
		request, cancel := context.WithCancel(context.Background())
		defer cancel()
		a.Request = request
	}
	own := (r.o.Machines - w + r.o.Writers - 1) / r.o.Writers
	share := int64((r.o.Events - w + r.o.Writers - 1) / r.o.Writers)
	for !r.stop.Load() && (r.o.Events == 0 || n < share) {
		begin := time.Now()
		var wait peer.Pending
		if shared {
			m := random.IntN(r.o.Machines)
			r.locks[m].Lock()
			r.next(&a, m)
			wait, err = r.s.Start(&a)
			r.locks[m].Unlock()
		} else {
			r.next(&a, w+random.IntN(own)*r.o.Writers)
			wait, err = r.s.Start(&a)
		}
		if err == nil {
			err = wait.Wait()
		}
		if err != nil {
			return n, err
		}
		l.Add(time.Since(begin))
		n++
	}
	return n, nil
}

// finish makes the database do its deferred work, and sets the result.
func (r *appending) finish(start time.Time) error {
	n, ran := r.events.Load(), time.Since(start)
	err := peer.Checkpoint(r.s)
	r.result = Appended{
		Rate: float64(n) / time.Since(start).Seconds(), Acked: float64(n) / ran.Seconds(), Events: n,
		P50: r.latency.Quantile(0.5), P99: r.latency.Quantile(0.99), Processor: (host.ProcessorTime() - r.used) / time.Duration(max(n, 1)),
	}
	return err
}
