package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/report"
)

// ordinaryGames is the number of games in play, unless -machines is smaller.
const ordinaryGames = 2000

// ordinaryColumns are the figures of the scenario, with their headings.
var ordinaryColumns = []struct {
	head string
	of   func(measure.Served) float64
}{
	{"CPU µs / move", func(r measure.Served) float64 { return r.Processor.Seconds() * 1e6 }},
	{"live heap, MiB", func(r measure.Served) float64 { return float64(r.LiveHeap) / (1 << 20) }},
	{"own memory, MiB", func(r measure.Served) float64 { return float64(r.Memory) / (1 << 20) }},
	{"written KB / move", func(r measure.Served) float64 { return r.Written / 1e3 }},
	{"p99, ms", func(r measure.Served) float64 { return r.P99.Seconds() * 1e3 }},
	{"KB / finished game", func(r measure.Served) float64 { return r.FinishedGame / 1e3 }},
	{"views / move", func(r measure.Served) float64 { return r.Views }},
	{"start, ms", func(r measure.Served) float64 { return r.Start.Seconds() * 1e3 }},
	{"start, CPU ms", func(r measure.Served) float64 { return r.StartProcessor.Seconds() * 1e3 }},
	{"device KB / move", func(r measure.Served) float64 { return r.Device / 1e3 }},
}

// ordinary measures what entire game servers cost at a rate that is far from their limit.
func (s *session) ordinary() error {
	games := min(ordinaryGames, slices.Max(s.machines))
	o := measure.Ordinary{
		Games:    games,
		Finished: max(1, games*3/5),
		Watchers: 2,
		Rate:     200,
		WarmUp:   s.sustained / 3,
		Duration: s.sustained,
	}
	servers := s.servers()
	found := map[string][]measure.Served{}
	err := s.interleave(servers, func(_ int, p peer.Peer, dir string) error {
		r, err := measure.Serve(s.ctx, p, dir, o)
		if err == nil {
			found[p.Name] = append(found[p.Name], r)
		}
		return err
	})
	if err != nil {
		return err
	}
	sheet := &report.Sheet{
		Title: fmt.Sprintf("ordinary: %d games in play, %d finished, %d watchers a game, %d moves a second for %v, after a warm-up of %v",
			o.Games, o.Finished, o.Watchers, o.Rate, o.Duration, o.WarmUp.Round(time.Millisecond)),
		Head: []string{"peer"},
	}
	for _, column := range ordinaryColumns {
		sheet.Head = append(sheet.Head, column.head)
	}
	for _, p := range servers {
		row := []any{p.Name}
		for _, column := range ordinaryColumns {
			var values []float64
			for _, r := range found[p.Name] {
				values = append(values, column.of(r))
			}
			row = append(row, span(values))
		}
		sheet.Add(row...)
	}
	s.say("%s", sheet)
	return nil
}

// servers returns savepoint's servers, and the hand-written ones that -peers selects.
func (s *session) servers() []peer.Peer {
	return slices.DeleteFunc(peer.Servers(), func(server peer.Peer) bool {
		selected := slices.ContainsFunc(s.peers, func(p peer.Peer) bool { return p.Name == server.Name })
		return !server.Ours && !selected
	})
}
