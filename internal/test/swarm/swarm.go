package swarm

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

var (
	seedsFlag    = flag.Int("swarm.seeds", 0, "number of seeds, starting at SAVEPOINT_SEED")
	opsFlag      = flag.Int("swarm.ops", 120, "number of operations for each seed")
	withFlag     = flag.String("swarm.with", "", "comma-separated features that are always on")
	withoutFlag  = flag.String("swarm.without", "", "comma-separated features that are never on")
	forFlag      = flag.Duration("swarm.for", 0, "start no more seeds after this time")
	shrinkFlag   = flag.Duration("swarm.shrink", 10*time.Second, "time to shrink each kind of failure")
	traceFlag    = flag.Int("swarm.trace", 30, "number of steps to print for a failed run")
	parallelFlag = flag.Int("swarm.parallel", 2*runtime.GOMAXPROCS(0), "number of seeds to run concurrently")
)

// Config describes a swarm test.
type Config struct {
	// Quick is the number of seeds in a quick run; see long.Pick.
	Quick int
	// Cover is the number of seeds in any other run. A test that runs at least as many of the fixed
	// seeds adds some for each feature that they have missed, and fails if that does not help.
	Cover int
	// Engine stores the databases. If it is nil, they are in files or in memory.
	Engine *Engine
}

// An Engine lets the swarm run on an engine from another module.
type Engine struct {
	// Start starts the server, or skips the test, and returns the address for Open and Drop.
	Start func(t *testing.T) string
	// Open opens a database, and creates it if necessary. Child processes call it too.
	Open func(Location) (engine.Engine, error)
	// Drop removes a database after its run.
	Drop func(Location) error
}

// A Location identifies a database of an [Engine] and specifies how to open it.
type Location struct {
	Address string // as returned by Engine.Start
	Name    string // unique to the run
	Shared  bool   // the database is opened with savepoint.Options.Shared
	Doomed  bool   // the process is about to be killed, so any lease should be short

	ReadOnly bool // the command-line tool reads the database while another process may own it
}

// Run runs the swarm. It must be the first thing that a top-level test does, because the test
// binary runs that test again in its child processes.
func Run(t *testing.T, c Config) {
	if path := os.Getenv(childVariable); path != "" {
		runChild(path, c.Engine)
	}
	if path := os.Getenv(hallVariable); path != "" {
		runHallChild(path, c.Engine)
	}
	if path := os.Getenv(planVariable); path != "" {
		runPlan(path, t.Name(), c.Engine)
		return
	}
	with := featureList(t, *withFlag)
	s := &swarm{
		env:     environment{test: t.Name(), engine: c.Engine, waitLimit: 30 * time.Second},
		without: featureList(t, *withoutFlag),
		groups:  map[string]*group{},
	}
	if c.Engine != nil {
		s.env.address = c.Engine.Start(t)
	}
	first, n := slices.Collect(long.Seeds(t, 1))[0], long.Pick(c.Quick, c.Cover)
	if *seedsFlag > 0 {
		n = *seedsFlag
	} else if long.Repeats() {
		n = 1
	}
	began := time.Now()
	s.play(t, first, n, with)
	narrowed := len(with)+len(s.without) > 0 || flagIsSet("swarm.ops") || flagIsSet("swarm.for")
	if s.played >= c.Cover && first == 1 && !narrowed {
		s.playMissing(t, first+uint64(n))
	}
	t.Logf("%d seeds from %d, %d operations, %v", s.played, first, s.ops,
		time.Since(began).Round(time.Millisecond))
	t.Log(s.coverage.report(c.Engine != nil))
	s.reportFailures(t) // after the report, so that the end of a log shows the failures
}

// playMissing switches on each feature that no run has exercised, and plays further seeds until one
// does. It stops if a run has failed, because that run's features do not count.
func (s *swarm) playMissing(t *testing.T, first uint64) {
	const batch, limit = 4, 100
	missing := func() []string { return s.coverage.missingFeatures(s.env.engine != nil) }
	for _, name := range missing() {
		for n := uint64(0); len(s.groups) == 0 && slices.Contains(missing(), name); n += batch {
			if n == limit {
				t.Errorf("%d seeds with the feature %s never exercised it; all that are missing: %v", limit, name, missing())
				return
			}
			t.Logf("%d more seeds, from %d, with %s", batch, first+n, name)
			s.play(t, first+n, batch, []string{name})
		}
	}
}

// featureList parses the value of a flag.
func featureList(t *testing.T, list string) []string {
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	for _, name := range names {
		if _, err := findFeature(name); err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func flagIsSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

// An environment is what all runs of a test have in common.
type environment struct {
	test      string // the name of the test, for the child process
	engine    *Engine
	address   string
	waitLimit time.Duration // how long to wait for something that happens in the background
}

// runAgain runs the test in a child process with additional environment variables, and returns its
// output.
func (e environment) runAgain(ctx context.Context, variables ...string) ([]byte, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, "-test.run=^"+regexp.QuoteMeta(e.test)+"$")
	if testing.CoverMode() != "" { // A child that is not killed adds to this test's coverage.
		cmd.Args = append(cmd.Args, "-test.gocoverdir="+flag.Lookup("test.gocoverdir").Value.String())
	}
	cmd.Env = append(os.Environ(), variables...)
	return cmd.CombinedOutput()
}

// A swarm runs seeds and collects their results.
type swarm struct {
	env     environment
	without []string

	mu       sync.Mutex
	played   int
	ops      int
	coverage coverage
	groups   map[string]*group // by failure.Kind
}

// A group holds the seeds that fail in the same way.
type group struct {
	seeds []uint64
	first outcome
	with  []string // the features that were switched on for the first
}

// play runs n seeds in parallel, with the given features switched on.
func (s *swarm) play(t *testing.T, first uint64, n int, with []string) {
	seeds := make(chan uint64)
	var workers sync.WaitGroup
	for range max(1, *parallelFlag) {
		workers.Go(func() {
			for seed := range seeds {
				on := drawFeatures(seed, s.env.engine != nil, with, s.without)
				if o := newPlan(seed, on, *opsFlag).play(s.env); s.add(o, with) {
					t.Logf("seed %d fails: %s", seed, o.failure.Kind)
				}
			}
		})
	}
	began := time.Now()
	for i := 0; i < n && (*forFlag == 0 || time.Since(began) < *forFlag); i++ {
		seeds <- first + uint64(i)
	}
	close(seeds)
	workers.Wait()
}

// add counts a run and reports whether it is the first one to fail in its way.
func (s *swarm) add(o outcome, with []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.played++
	s.ops += o.ops
	if o.failure == nil {
		s.coverage.add(o.used)
		return false
	}
	g := s.groups[o.failure.Kind]
	if g == nil {
		g = &group{first: o, with: with}
		s.groups[o.failure.Kind] = g
	}
	g.seeds = append(g.seeds, o.plan.seed)
	return len(g.seeds) == 1
}

// reportFailures shrinks and prints one run of each group.
func (s *swarm) reportFailures(t *testing.T) {
	env := s.env
	env.waitLimit = 2 * time.Second
	var shrinking sync.WaitGroup
	slots := make(chan struct{}, max(1, *parallelFlag))
	for _, g := range s.groups {
		shrinking.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			g.first = shrink(g.first, *shrinkFlag, func(p plan) outcome { return p.play(env) })
		})
	}
	shrinking.Wait()
	for _, kind := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[kind]
		o := g.first
		slices.Sort(g.seeds)
		trace := append(o.trace[:1:1], o.trace[max(1, len(o.trace)-*traceFlag):]...)
		// The detail follows the trace, so that even the last lines of a log say what went wrong.
		t.Errorf("%s\n%d of %d seeds: %v\nfeatures: %v\n%s  %s\nseed %d: %s\nrepeat it with: %s",
			kind, len(g.seeds), s.played, g.seeds[:min(len(g.seeds), 12)],
			o.plan.on.sorted(), o.plan.describeThresholds(), strings.Join(trace, "\n  "),
			o.plan.seed, o.failure.Detail, s.command(o.plan.seed, g.with))
	}
}

// command returns the command that repeats a seed, in the directory of the test's module.
func (s *swarm) command(seed uint64, with []string) string {
	pkg := "."
	if info, ok := debug.ReadBuildInfo(); ok && info.Path != "" {
		pkg = strings.TrimSuffix(info.Path, ".test")
	}
	command := fmt.Sprintf("%s=%d go test -count=1 -run '^%s$' %s",
		long.SeedVariable, seed, regexp.QuoteMeta(s.env.test), pkg)
	if len(with) > 0 {
		command += " -swarm.with=" + strings.Join(with, ",")
	}
	for _, name := range []string{"swarm.ops", "swarm.without"} {
		if flagIsSet(name) {
			command += fmt.Sprintf(" -%s=%s", name, flag.Lookup(name).Value)
		}
	}
	return command
}
