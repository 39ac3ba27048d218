package main

import (
	"slices"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// steadyEvents is the number of events per game in play: three million for 10,000 games. That is
// enough for caches to fill, and for pebble to flush and compact.
const steadyEvents = 300

// steady compares the peers under the load of a long-running server, with the largest
// numbers of machines and writers.
func (s *session) steady() error {
	s.load, s.loadName = nil, ""
	machines := slices.Max(s.machines)
	load, err := workload.Steady(machines)
	if err != nil {
		return err
	}
	o := measure.Appending{Machines: machines, Writers: slices.Max(s.writers), Events: steadyEvents * machines}
	return s.cell("steady", load, s.peers, o)
}
