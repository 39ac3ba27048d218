package main

import (
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/report"
)

// grown lists the sizes of the growth scenario, as machines and events per machine. -million adds
// the sizes in millionGrown.
var (
	grown        = [][2]int{{1000, 10}, {1000, 100}, {1000, 1000}, {10_000, 10}, {10_000, 100}, {100_000, 10}}
	millionGrown = [][2]int{{1000, 10_000}, {100_000, 100}, {1_000_000, 1}, {1_000_000, 10}}
)

// growth measures the cost of appending, loading and opening in databases of several sizes.
func (s *session) growth() error {
	sizes := grown
	switch {
	case s.quick:
		sizes = sizes[:2]
	case s.million:
		sizes = slices.Concat(sizes, millionGrown)
	}
	if s.grown > 0 {
		sizes = slices.DeleteFunc(slices.Clone(sizes), func(size [2]int) bool { return size[0] != s.grown })
	}
	for _, size := range sizes {
		machines, events := size[0], size[1]
		load, err := s.payload(s.payloads[0], min(machines, 10_000)) // further machines reuse the events: a million lists would take 20 GB
		if err != nil {
			return err
		}
		peers := s.databases()
		results := map[string][]measure.Grown{}
		err = s.interleave(peers, func(_ int, p peer.Peer, dir string) error {
			g, err := measure.Grow(p, dir, load, machines, events, s.duration)
			if err == nil {
				results[p.Name] = append(results[p.Name], g)
			}
			return err
		})
		if err != nil {
			return err
		}
		sheet := &report.Sheet{Title: fmt.Sprintf("growth, %s, %d machines of %d events", load.Name, machines, events),
			Head: []string{"peer", "appends/s, 1 writer", "64 writers", "load, µs an event", "open, ms", "file bytes / event", "file", "memory, idle"}}
		for _, p := range peers {
			if len(results[p.Name]) == 0 {
				continue
			}
			of := func(get func(g measure.Grown) float64) string {
				var values []float64
				for _, g := range results[p.Name] {
					values = append(values, get(g))
				}
				return span(values)
			}
			sheet.Add(p.Name, of(func(g measure.Grown) float64 { return g.Alone }), of(func(g measure.Grown) float64 { return g.Many }),
				of(func(g measure.Grown) float64 { return g.Load.Seconds() * 1e6 }), of(func(g measure.Grown) float64 { return g.Open.Seconds() * 1e3 }),
				of(func(g measure.Grown) float64 { return g.FileBytes }),
				report.Bytes(measure.Median(each(results[p.Name], func(g measure.Grown) int64 { return g.File }))),
				report.Bytes(measure.Median(each(results[p.Name], func(g measure.Grown) int64 { return g.Idle }))))
		}
		s.say("%s", sheet)
	}
	return nil
}

// each returns one value of each result.
func each(all []measure.Grown, get func(measure.Grown) int64) (values []float64) {
	for _, g := range all {
		values = append(values, float64(get(g)))
	}
	return values
}
