package main

import (
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/report"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// series holds the results of one peer in one cell, by round.
type series map[int]measure.Appended

func (r series) of(get func(measure.Appended) float64) (values []float64) {
	for _, a := range r {
		values = append(values, get(a))
	}
	return values
}

// against returns the ratios of two series, round by round.
func (r series) against(o series) (values []float64) {
	for round, a := range r {
		if b, ok := o[round]; ok && b.Rate > 0 {
			values = append(values, a.Rate/b.Rate)
		}
	}
	return values
}

func rate(a measure.Appended) float64 { return a.Rate }

// durable measures appends for each combination of machine count and writer count.
func (s *session) durable() error {
	for _, payload := range s.payloads {
		for _, m := range s.machines {
			load, err := s.payload(payload, m)
			if err != nil {
				return err
			}
			for _, w := range s.writers {
				o := measure.Appending{Machines: m, Writers: w, Duration: s.duration}
				if err := s.cell("durable", load, s.peers, o); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// cell runs all peers with one load and reports the results.
func (s *session) cell(scenario string, load *workload.Load, peers []peer.Peer, o measure.Appending) error {
	results := map[string]series{}
	err := s.interleave(peers, func(round int, p peer.Peer, dir string) error {
		r, err := measure.Append(p, dir, load, o)
		if err != nil {
			return err
		}
		if results[p.Name] == nil {
			results[p.Name] = series{}
		}
		results[p.Name][round] = r
		return nil
	})
	if err != nil || len(results) == 0 {
		return err
	}
	who := fmt.Sprintf("%d writers", o.Writers)
	if o.Writers == 1 {
		who = "1 writer"
	}
	sheet := &report.Sheet{
		Title: fmt.Sprintf("%s, %s, %d machines, %s", scenario, load.Name, o.Machines, who),
		Head:  []string{"peer", "appends/s", "recorded / peer", "api / peer", "ref / peer", "without deferred work", "p50, ms", "p99, ms", "CPU µs / event", "file bytes / event", "own memory, MiB", "mapped pages, MiB"},
	}
	for _, p := range peers {
		r := results[p.Name]
		if len(r) == 0 {
			continue
		}
		cells := []any{p.Name, span(r.of(rate))}
		for _, ours := range []string{peer.Recorded, peer.API, peer.Ref} {
			ratios := results[ours].against(r)
			if p.Ours || len(ratios) == 0 {
				cells = append(cells, "-")
				continue
			}
			cells = append(cells, span(ratios))
			cell := fmt.Sprintf("%s-%s-%d", scenario, strings.TrimPrefix(ours, "savepoint-"), o.Machines)
			s.ratio(cell, load.Name, o.Writers, p.Name, measure.Median(ratios))
		}
		mid := func(get func(measure.Appended) float64) float64 { return measure.Median(r.of(get)) }
		cells = append(cells,
			report.Number(mid(func(a measure.Appended) float64 { return a.Acked })),
			report.Number(mid(func(a measure.Appended) float64 { return a.P50.Seconds() * 1e3 })),
			report.Number(mid(func(a measure.Appended) float64 { return a.P99.Seconds() * 1e3 })),
			report.Number(mid(func(a measure.Appended) float64 { return a.Processor.Seconds() * 1e6 })),
			report.Number(mid(func(a measure.Appended) float64 { return float64(a.FileBytes) / float64(a.Total) })),
			report.Number(mid(func(a measure.Appended) float64 { return float64(a.Memory.Own) / (1 << 20) })),
			report.Number(mid(func(a measure.Appended) float64 { return float64(a.Memory.Mapped) / (1 << 20) })))
		sheet.Add(cells...)
	}
	s.say("%s", sheet)
	return nil
}

func span(values []float64) string {
	low, high := measure.Interval(values)
	return report.Span(measure.Median(values), low, high)
}
