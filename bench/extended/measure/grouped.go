package measure

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// Grouped is the result of Groups.
type Grouped struct {
	Rate   float64 // events per second
	Memory int64   // the peak increase of the process's anonymous memory, up to the close
}

// Groups appends events to random machines in consecutive groups of the given size, as the
// committer does for many writers.
func Groups(p peer.Peer, dir string, load *workload.Load, machines, size, events int) (g Grouped, err error) {
	memory := watchGrowth()
	defer func() { g.Memory = memory.end().Own }()
	s, err := p.Open(dir, load)
	if err != nil {
		return g, fmt.Errorf("%s: %w", p.Name, err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	seqs, keys := make([]uint64, machines), make([]string, machines)
	for m := range keys {
		keys[m] = workload.Key(m)
	}
	batch, as := make([]peer.Append, size), make([]*peer.Append, size)
	random, start := rand.New(rand.NewPCG(1, 7)), time.Now()
	for n := 0; n < events; n += size {
		for i := range batch {
			m := random.IntN(machines)
			seqs[m]++
			batch[i] = peer.Append{Number: m, Machine: keys[m], Seq: seqs[m], Event: load.At(m, seqs[m])}
			as[i] = &batch[i]
		}
		if err := s.Batch(as); err != nil {
			return g, fmt.Errorf("%s: %w", p.Name, err)
		}
		for i := range batch {
			if batch[i].Err != nil {
				return g, fmt.Errorf("%s: %w", p.Name, batch[i].Err)
			}
		}
	}
	g.Rate = float64(events) / time.Since(start).Seconds()
	return g, nil
}
