// Command compare runs savepoint and its peers under the same loads, taking turns over several
// rounds, and prints the results.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/extended/peer"
	"github.com/liap-tui/savepoint/bench/extended/workload"
	"github.com/liap-tui/savepoint/bench/internal/host"
)

// config holds the command's flags.
type config struct {
	dir, out  string
	quick     bool
	only      []string
	payloads  []string
	peers     []peer.Peer
	writers   []int
	machines  []int
	rounds    int
	duration  time.Duration
	sustained time.Duration
	wait      time.Duration
	seed      uint64
	profile   string
	traces    string
}

// scenarios lists the scenarios in the order in which they run.
var scenarios = []string{"durable", "tail", "steady", "ordinary"}

func main() {
	measure.ServeIfChild()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	c, err := parse(args, stderr)
	if err != nil {
		return err
	}
	c.dir, err = os.MkdirTemp(c.dir, "compare-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	kind, memory := host.Device(c.dir)
	if memory {
		return fmt.Errorf("%s is on a file system of type %s, which is not durable: specify a directory on a disk with -dir", c.dir, kind)
	}
	if c.profile != "" {
		f, err := os.Create(c.profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	probe, err := measure.NewProbe(c.dir)
	if err != nil {
		return err
	}
	defer probe.Close()
	probe.Wait = c.wait
	s := &session{config: c, ctx: ctx, probe: probe, out: stdout, log: stderr, start: time.Now()}
	s.intro(kind)
	if err := s.all(); err != nil {
		return err
	}
	return s.finish()
}

func parse(args []string, stderr io.Writer) (*config, error) {
	c := &config{}
	var only, payloads, peers, writers, machines string
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	f.Int64Var(&peer.Journal, "journal", 0, "size of savepoint's journal in bytes (Options.Journal); 0 = its default")
	f.Int64Var(&peer.Cache, "cache", 0, "Cache.Bytes of "+peer.APIDefault+"; 0 = its default")
	f.SetOutput(stderr)
	f.StringVar(&c.dir, "dir", "", "data directory, on a real disk (default: .data in the working directory)")
	f.StringVar(&c.out, "out", "", "write Markdown and the plots of tail to this directory, for example results")
	f.BoolVar(&c.quick, "quick", false, "first results: durable with 1 and 64 writers, 10,000 machines, two rounds")
	f.StringVar(&only, "only", "", "comma-separated scenarios: "+strings.Join(scenarios, ", "))
	f.StringVar(&payloads, "payload", "games", "comma-separated payloads: "+strings.Join(workload.Ways, ", ")+", or all")
	f.StringVar(&peers, "peers", "", "comma-separated peers; savepoint's own are added if none of them is listed (default all)")
	f.StringVar(&writers, "writers", "1,8,64,512", "comma-separated numbers of writers")
	f.StringVar(&machines, "machines", "1,100,10000", "comma-separated numbers of machines")
	f.IntVar(&c.rounds, "rounds", 7, "number of rounds; use at least seven for figures that you publish")
	f.DurationVar(&c.duration, "duration", 2*time.Second, "duration of each cell")
	f.DurationVar(&c.sustained, "sustained", 10*time.Second, "duration of each tail and ordinary cell")
	f.DurationVar(&c.wait, "wait", 5*time.Second, "how long to wait for the disk to be idle before each cell")
	f.Uint64Var(&c.seed, "seed", 1, "random seed for the order of the peers in each round")
	f.StringVar(&c.traces, "traces", "", "tail: save a trace in this directory whenever an append takes over 50 ms, for go tool trace")
	f.StringVar(&c.profile, "cpuprofile", "", "write a CPU profile of the entire run to this file")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	given := map[string]bool{}
	f.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if c.quick {
		quick := func(name, value string) {
			if !given[name] {
				_ = f.Set(name, value)
			}
		}
		quick("only", "durable")
		quick("writers", "1,64")
		quick("machines", "10000")
		quick("rounds", "2")
		quick("duration", "200ms")
		quick("sustained", "1s")
		quick("wait", "0s")
	}
	if payloads == "all" {
		payloads = strings.Join(workload.Ways, ",")
	}
	c.only, c.payloads = list(only), list(payloads)
	if len(c.only) == 0 {
		c.only = scenarios
	}
	for _, s := range c.only {
		if !slices.Contains(scenarios, s) {
			return nil, fmt.Errorf("unknown scenario %q: choose from %v", s, scenarios)
		}
	}
	names := list(peers)
	if len(names) > 0 && !slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, "savepoint-") }) {
		names = append(names, peer.API)
	}
	var err error
	if c.peers, err = peer.Find(names...); err != nil {
		return nil, err
	}
	if c.quick && len(names) == 0 {
		c.peers = slices.DeleteFunc(c.peers, func(p peer.Peer) bool { return p.Name == peer.APIDefault })
	}
	if c.writers, err = numbers(writers); err != nil {
		return nil, err
	}
	if c.machines, err = numbers(machines); err != nil {
		return nil, err
	}
	if c.dir == "" {
		c.dir = ".data"
		if err := os.MkdirAll(c.dir, 0o700); err != nil {
			return nil, err
		}
	}
	c.dir, err = filepath.Abs(c.dir)
	return c, err
}

func list(text string) (items []string) {
	for s := range strings.SplitSeq(text, ",") {
		if s = strings.TrimSpace(s); s != "" {
			items = append(items, s)
		}
	}
	return items
}

func numbers(text string) (ns []int, err error) {
	for _, s := range list(text) {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("%q is not a positive integer", s)
		}
		ns = append(ns, n)
	}
	return ns, nil
}

// machine describes the host that runs the benchmark, without its name.
func machine() string {
	cpu := "unknown processor"
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(b)) {
			if name, ok := strings.CutPrefix(line, "model name"); ok {
				cpu = strings.Trim(name, "\t :\n")
				break
			}
		}
	}
	return fmt.Sprintf("%s, %d cores, %s/%s, %s", cpu, runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version())
}
