package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// session is one run of the command.
type session struct {
	*config
	ctx   context.Context
	probe *measure.Probe
	out   io.Writer
	log   io.Writer
	start time.Time
	cells int

	load     *workload.Load // the most recently used load
	loadName string

	sheets []string
	ratios []string
	failed []string
}

func (s *session) say(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.sheets = append(s.sheets, text)
	fmt.Fprintln(s.out, text)
}

func (s *session) intro(fsType string) {
	s.say("# savepoint and its peers\n\n%s; disk: %s; %d rounds of %v a cell, order of the peers by seed %d; %s.",
		machine(), fsType, s.rounds, s.duration, s.seed, time.Now().UTC().Format("2 January 2006"))
	if s.rounds < 7 {
		s.say("\nFewer than seven rounds: do not quote these figures.")
	}
	s.say("")
}

// all runs the selected scenarios.
func (s *session) all() error {
	for _, name := range scenarios {
		if !slices.Contains(s.only, name) {
			continue
		}
		var err error
		switch name {
		case "durable":
			err = s.durable()
		case "tail":
			err = s.tail()
		case "steady":
			err = s.steady()
		case "ordinary":
			err = s.ordinary()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// payload builds the load for the given number of machines. With few machines, each gets a complete
// game; with many, only the first events of a game.
func (s *session) payload(name string, machines int) (*workload.Load, error) {
	events := 48
	switch {
	case machines <= 100:
		events = 1000
	case s.quick:
		events = 16
	}
	key := fmt.Sprint(name, machines, events)
	if s.loadName == key {
		return s.load, nil
	}
	s.load, s.loadName = nil, ""
	l, err := workload.New(name, machines, events)
	if err == nil {
		s.load, s.loadName = l, key
	}
	return l, err
}

// interleave calls fn for each peer in each round, each time with an empty directory. The peers are
// shuffled for every round. A peer that fails is omitted from then on and listed at the end, but a
// failure of one of savepoint's own peers is an error.
func (s *session) interleave(peers []peer.Peer, fn func(round int, p peer.Peer, dir string) error) error {
	random := rand.New(rand.NewPCG(s.seed, uint64(s.cells)))
	out := map[string]bool{}
	for round := range s.rounds {
		peers := slices.Clone(peers)
		random.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
		for _, p := range peers {
			if err := s.ctx.Err(); err != nil {
				return err
			}
			if out[p.Name] {
				continue
			}
			dir := filepath.Join(s.dir, fmt.Sprintf("cell-%d", s.cells))
			s.cells++
			if err := os.Mkdir(dir, 0o700); err != nil {
				return err
			}
			s.probe.Calm()
			err := fn(round, p, dir)
			if gone := os.RemoveAll(dir); err == nil {
				err = gone
			}
			if err != nil && p.Ours {
				return err
			}
			if err != nil {
				out[p.Name] = true
				s.failed = append(s.failed, err.Error())
				fmt.Fprintln(s.log, err)
			}
		}
	}
	return nil
}

// ratio adds a RATIO line, which is machine-readable.
func (s *session) ratio(scenario, payload string, writers int, peer string, value float64) {
	if payload != "games" {
		scenario += "@" + payload
	}
	s.ratios = append(s.ratios, fmt.Sprintf("RATIO %s %d %s %.2f", scenario, max(writers, 1), peer, value))
}

// finish prints the last lines and writes the files.
func (s *session) finish() error {
	s.say("\n%s. The run took %v.", s.probe, time.Since(s.start).Round(time.Second))
	for _, f := range s.failed {
		s.say("\nOmitted: %s", f)
	}
	defer func() { // print these last, even if writing the files fails
		fmt.Fprintln(s.out)
		for _, r := range s.ratios {
			fmt.Fprintln(s.out, r)
		}
	}()
	if s.config.out == "" {
		return nil
	}
	if err := os.MkdirAll(s.config.out, 0o755); err != nil {
		return err
	}
	text := strings.Join(s.sheets, "\n") + "\n"
	text += "\n```text\n" + strings.Join(s.ratios, "\n") + "\n```\n"
	return os.WriteFile(filepath.Join(s.config.out, "compare.md"), []byte(text), 0o644)
}
