package measure

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// Rated is a fixed-rate load: appends start on schedule, whether or not earlier ones have finished.
type Rated struct {
	Machines int
	Writers  int // goroutines, each with its own machines
	Rate     int // appends per second, for all writers together
	Duration time.Duration
	Slow     func(took time.Duration) // called after each append that took longer than SlowAppend; may be nil
}

// SlowAppend is a pause that a player notices.
const SlowAppend = 50 * time.Millisecond

// Tail is the result of one run of a Rated load.
type Tail struct {
	Latency *hdrhistogram.Histogram // in microseconds, from the time at which an append was due until it was durable
	Memory  int64                   // the peak size of the process's anonymous memory
	Closing int64                   // the same during the database's Close; set only for the last run
}

// longest is the largest latency that a Tail can hold, in microseconds.
const longest = 60 * 1e6

// Tails runs the load the given number of times on a new database in dir. Each run continues with
// the file that the previous one left.
func Tails(p peer.Peer, dir string, load *workload.Load, o Rated, runs int) (tails []Tail, err error) {
	s, err := p.Open(dir, load)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.Name, err)
	}
	defer func() {
		memory := watchMemory()
		err = errors.Join(err, s.Close())
		if peak := memory.end().Own; len(tails) > 0 {
			tails[len(tails)-1].Closing = peak
		}
	}()
	seqs := make([]uint64, o.Machines)
	for range runs {
		t, err := tail(s, o, seqs)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.Name, err)
		}
		tails = append(tails, t)
	}
	return tails, nil
}

// tail runs the load once. seqs holds the latest seq of each machine.
func tail(s peer.Store, o Rated, seqs []uint64) (Tail, error) {
	t := Tail{Latency: hdrhistogram.New(1, longest, 3)}
	var mu sync.Mutex
	errs := make([]error, o.Writers)
	var all sync.WaitGroup
	memory := watchMemory()
	start := time.Now()
	record := func(took time.Duration) error { // A histogram for each writer would distort the memory.
		mu.Lock()
		defer mu.Unlock()
		return t.Latency.RecordValue(min(max(took.Microseconds(), 1), longest))
	}
	for w := range o.Writers {
		all.Go(func() { errs[w] = rated(s, o, seqs, w, start, record) })
	}
	all.Wait()
	t.Memory = memory.end().Own
	return t, errors.Join(errs...)
}

// rated runs writer w. It owns the machines whose number, modulo the number of writers, equals w.
func rated(s peer.Store, o Rated, seqs []uint64, w int, start time.Time, record func(time.Duration) error) error {
	random := rand.New(rand.NewPCG(uint64(w), 13))
	apart := time.Duration(o.Writers) * time.Second / time.Duration(o.Rate)
	request, cancel := context.WithCancel(context.Background())
	defer cancel()
	var a peer.Append
	for at := time.Duration(random.Int64N(int64(apart))); at < o.Duration; at += apart {
		machine := w + random.IntN((o.Machines-w+o.Writers-1)/o.Writers)*o.Writers
		seqs[machine]++
		a = peer.Append{Number: machine, Seq: seqs[machine], Request: request}
		due := start.Add(at)
		time.Sleep(time.Until(due))
		wait, err := s.Start(&a)
		if err == nil {
			err = wait.Wait()
		}
		if err != nil {
			return err
		}
		took := time.Since(due)
		if took > SlowAppend && o.Slow != nil {
			o.Slow(took)
		}
		if err := record(took); err != nil {
			return err
		}
	}
	return nil
}
