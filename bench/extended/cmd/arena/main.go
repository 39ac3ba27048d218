// Command arena measures the servers of a game with a fixed tick. It gives each a process of its
// own, lets them take turns over several rounds, and prints a row for each run. With -server, it
// runs only that one, and can profile it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/arena"
	"github.com/liap-tui/savepoint/bench/internal/host"
)

// config holds the command's flags.
type config struct {
	dir, server             string
	rooms                   []int
	rounds, matches, length int
	warmUp, duration        time.Duration
	cpuProfile, heapProfile string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "arena:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	c, err := parse(args)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	if c.dir, err = os.MkdirTemp(c.dir, "arena-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	if kind, memory := host.Device(c.dir); memory {
		return fmt.Errorf("%s is on a file system of type %s, which is not durable: specify a directory on a disk with -dir", c.dir, kind)
	}
	if c.server != "" {
		return c.serve(ctx, out)
	}
	return c.compare(ctx, out)
}

func parse(args []string) (*config, error) {
	c := &config{}
	f := flag.NewFlagSet("arena", flag.ExitOnError)
	rooms := f.String("rooms", "100,1000", "comma-separated numbers of rooms; -server uses the first")
	f.StringVar(&c.dir, "dir", ".data", "data directory, on a real disk")
	f.StringVar(&c.server, "server", "", "run only this server: "+strings.Join(servers, ", "))
	f.IntVar(&c.rounds, "rounds", 3, "number of rounds")
	f.IntVar(&c.matches, "matches", 2, "number of entire matches whose size is measured; 0 = none")
	f.IntVar(&c.length, "length", arena.MatchTicks, "number of ticks in a match")
	f.DurationVar(&c.warmUp, "warm", 6*time.Second, "time for starting the rooms, before each measurement")
	f.DurationVar(&c.duration, "duration", 8*time.Second, "duration of each measurement")
	f.StringVar(&c.cpuProfile, "cpuprofile", "", "with -server: write a CPU profile of the measurement to this file")
	f.StringVar(&c.heapProfile, "memprofile", "", "with -server: write a heap profile to this file")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	for text := range strings.SplitSeq(*rooms, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-rooms: %q is not a positive integer", text)
		}
		c.rooms = append(c.rooms, n)
	}
	if c.length < 1 {
		return nil, fmt.Errorf("-length is %d, but must be at least 1", c.length)
	}
	if c.server == "" && c.cpuProfile+c.heapProfile != "" {
		return nil, errors.New("a profile is of one server: select it with -server")
	}
	return c, nil
}

// A result is what the process of one server prints, as JSON.
type result struct {
	Micros        float64 `json:"cpu_us_per_tick"`
	PlayingMicros float64 `json:"without_final_checkpoint"`
	PercentRan    float64 `json:"ticks_percent"`
	HeapMB        float64 `json:"live_heap_mb"`
}

// serve measures one server in this process.
func (c *config) serve(ctx context.Context, out io.Writer) error {
	load := arena.Load{Rooms: c.rooms[0], Length: c.length, WarmUp: c.warmUp, Duration: c.duration}
	if c.cpuProfile != "" {
		f, err := os.Create(c.cpuProfile)
		if err != nil {
			return err
		}
		defer f.Close()
		load.CPUProfile = f
	}
	if c.heapProfile != "" {
		f, err := os.Create(c.heapProfile)
		if err != nil {
			return err
		}
		defer f.Close()
		load.HeapProfile = f
		runtime.MemProfileRate = 64 << 10 // The default is too coarse for a heap of a few MB.
	}
	cost, err := arena.Play(ctx, c.server, c.dir, load)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(result{
		Micros:        float64(cost.Tick) / 1e3,
		PlayingMicros: float64(cost.Playing) / 1e3,
		PercentRan:    100 * cost.Ran,
		HeapMB:        float64(cost.LiveHeap) / 1e6,
	})
}
