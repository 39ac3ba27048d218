package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/report"
	"github.com/liap-tui/savepoint/bench/internal/reference"
)

// tailWriters is the number of goroutines that make the appends of the fixed-rate load.
const tailWriters = 64

// tailPeers are the peers that can keep up with the load.
var tailPeers = []string{peer.Recorded, "pebble-by-hand"}

// tailed holds the rounds of one peer: first the runs on new files, then the second runs on the
// same files.
type tailed struct {
	rounds [2][]measure.Tail
}

// tail measures the slowest appends under a fixed-rate load.
func (s *session) tail() error {
	load, err := s.payload("games", reference.Games)
	if err != nil {
		return err
	}
	peers := slices.DeleteFunc(slices.Clone(s.peers), func(p peer.Peer) bool { return !slices.Contains(tailPeers, p.Name) })
	found := map[string]*tailed{}
	o := measure.Rated{Machines: reference.Games, Writers: tailWriters, Rate: 2 * reference.Games, Duration: s.sustained}
	err = s.interleave(peers, func(round int, p peer.Peer, dir string) (err error) {
		if s.traces != "" {
			r, failed := measure.NewRecorder(filepath.Join(s.traces, fmt.Sprintf("%s-%d", p.Name, round)))
			if failed != nil {
				return failed
			}
			o.Slow = r.Keep
			defer func() { err = errors.Join(err, r.Close()) }()
		}
		runs, err := measure.Tails(p, dir, load, o, 2)
		if err != nil {
			return err
		}
		if found[p.Name] == nil {
			found[p.Name] = &tailed{}
		}
		for i := range runs {
			found[p.Name].rounds[i] = append(found[p.Name].rounds[i], runs[i])
		}
		return nil
	})
	if err != nil {
		return err
	}
	sheet := &report.Sheet{Title: fmt.Sprintf("tail: %d appends a second by the clock, %d goroutines, %d machines, %v; ms from the moment at which an append was due", o.Rate, o.Writers, o.Machines, o.Duration),
		Head: []string{"peer", "file", "p50", "p99", "p99.9", "p99.99", "max", "memory, MiB"}}
	for i, file := range []string{"new", "used"} {
		var lines []report.Line
		for _, p := range peers {
			if t := found[p.Name]; t != nil {
				sheet.Add(tailRow(p.Name, file, t.rounds[i])...)
				lines = append(lines, tailLine(p, t.rounds[i]))
			}
		}
		if s.config.out == "" || len(lines) == 0 {
			continue
		}
		if err := os.MkdirAll(s.config.out, 0o755); err != nil {
			return err
		}
		svg := report.Curves("10,000 appends a second on a "+file+" file", int64(o.Duration.Seconds()*float64(o.Rate)), lines)
		if err := os.WriteFile(filepath.Join(s.config.out, "tail-"+file+".svg"), []byte(svg), 0o644); err != nil {
			return err
		}
	}
	s.say("%s", sheet)
	return nil
}

func tailRow(name, file string, rounds []measure.Tail) []any {
	row := []any{name, file}
	for _, q := range []float64{50, 99, 99.9, 99.99, 100} {
		var all []float64
		for _, r := range rounds {
			all = append(all, float64(r.Latency.ValueAtQuantile(q))/1000)
		}
		row = append(row, span(all))
	}
	var memory []float64
	for _, r := range rounds {
		memory = append(memory, float64(r.Memory>>20))
	}
	return append(row, span(memory))
}

// tailLine merges all rounds of a peer into one line of the plot.
func tailLine(p peer.Peer, rounds []measure.Tail) report.Line {
	all := hdrhistogram.New(1, 60e6, 3)
	for _, r := range rounds {
		all.Merge(r.Latency)
	}
	return report.Line{Name: p.Name, Ours: p.Ours, Latency: func(q float64) float64 { return float64(all.ValueAtQuantile(100*q)) / 1000 }}
}
