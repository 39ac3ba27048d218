package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint/bench/extended/arena"
	"github.com/liap-tui/savepoint/bench/extended/report"
)

var servers = []string{arena.Nothing, arena.SQLite, arena.Savepoint, arena.Recorded}

// recordedRooms is the most rooms at which the server with Recorded runs. It would only saturate
// the host with more.
const recordedRooms = 100

// compare prints a table for each number of rooms, and one with the size of a match.
func (c *config) compare(ctx context.Context, out io.Writer) error {
	random := rand.New(rand.NewPCG(1, 1))
	for _, rooms := range c.rooms {
		sheet := &report.Sheet{
			Title: fmt.Sprintf("%d rooms", rooms),
			Head:  []string{"server", "round", "CPU µs / tick", "without the final checkpoint", "ratio to SQLite", "ticks run, %", "live heap, MB"},
		}
		names := slices.DeleteFunc(slices.Clone(servers), func(name string) bool {
			return name == arena.Recorded && rooms > recordedRooms
		})
		for round := range c.rounds {
			found := map[string]result{}
			for _, i := range random.Perm(len(names)) {
				r, err := c.serveInChild(ctx, names[i], rooms)
				if err != nil {
					return fmt.Errorf("%s with %d rooms: %w", names[i], rooms, err)
				}
				found[names[i]] = r
			}
			for _, name := range names {
				r := found[name]
				sheet.Add(name, round+1, report.Number(r.Micros), report.Number(r.PlayingMicros),
					report.Number(r.Micros/found[arena.SQLite].Micros), report.Number(r.PercentRan), report.Number(r.HeapMB))
			}
		}
		fmt.Fprintln(out, sheet)
	}
	if c.matches < 1 {
		return nil
	}
	return c.printSizes(out)
}

// serveInChild measures a server in another process of this program.
func (c *config) serveInChild(ctx context.Context, name string, rooms int) (r result, err error) {
	self, err := os.Executable()
	if err != nil {
		return r, err
	}
	child := exec.CommandContext(ctx, self, "-server", name, "-dir", c.dir, "-rooms", strconv.Itoa(rooms),
		"-length", strconv.Itoa(c.length), "-warm", c.warmUp.String(), "-duration", c.duration.String())
	child.Stderr = os.Stderr
	printed, err := child.Output()
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(printed, &r)
	return r, err
}

func (c *config) printSizes(out io.Writer) error {
	sheet := &report.Sheet{Title: fmt.Sprintf("a match of %d ticks", c.length), Head: []string{"server", "MB / match"}}
	for _, name := range []string{arena.SQLite, arena.Savepoint, arena.Recorded} {
		dir, err := os.MkdirTemp(c.dir, name)
		if err != nil {
			return err
		}
		bytes, err := arena.MatchSize(name, dir, c.matches, c.length)
		if err != nil {
			return fmt.Errorf("size of a match on %s: %w", name, err)
		}
		sheet.Add(name, report.Number(bytes/1e6))
	}
	fmt.Fprintln(out, sheet)
	return nil
}
