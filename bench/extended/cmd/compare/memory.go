package main

import (
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/report"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// groupSizes are roughly the sizes of savepoint's commit groups with 64 and with 512 writers.
var groupSizes = []int{57, 500}

// eventsOfEach is the number of events per machine in the memory scenario.
const eventsOfEach = 230

// memory measures how much anonymous memory the databases use under load. It uses its own small
// load, because the garbage collector lets the heap grow in proportion to all live data, including
// the load.
func (s *session) memory() error {
	s.load, s.loadName = nil, ""
	machines := slices.Max(s.machines)
	load, err := workload.New("games", machines, 4, s.recorded)
	if err != nil {
		return err
	}
	for _, size := range groupSizes {
		found := map[string][]measure.Grouped{}
		err := s.interleave(s.remembering(), func(_ int, p peer.Peer, dir string) error {
			g, err := measure.Groups(p, dir, load, machines, size, eventsOfEach*machines)
			found[p.Name] = append(found[p.Name], g)
			return err
		})
		if err != nil {
			return err
		}
		sheet := &report.Sheet{Title: fmt.Sprintf("memory: %d events of %d machines, in groups of %d", eventsOfEach*machines, machines, size),
			Head: []string{"peer", "events/s", "own memory, MiB"}}
		for _, p := range s.remembering() {
			var rates, memory []float64
			for _, g := range found[p.Name] {
				rates, memory = append(rates, g.Rate), append(memory, float64(g.Memory>>20))
			}
			if len(rates) > 0 {
				sheet.Add(p.Name, span(rates), span(memory))
			}
		}
		s.say("%s", sheet)
	}
	return nil
}

// remembering returns the peers whose memory is measured. Of the typed peers, it includes only the
// one with the default cache.
func (s *session) remembering() []peer.Peer {
	return slices.DeleteFunc(slices.Clone(s.peers), func(p peer.Peer) bool {
		return (p.Typed && p.Name != peer.APIDefault) || p.Volatile
	})
}
