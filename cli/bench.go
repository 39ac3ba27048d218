package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/diskrate"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
)

func benchCommand() *command {
	took := 2 * time.Second
	return &command{name: "bench", args: "<directory>", group: groupOther, summary: "measure durable writes per second on a disk",
		text: `
Benchmark the disk that holds a directory. The command measures 4 KiB syncs, and
appends of 200-byte events by 1, 8 and 64 concurrent writers, each of which
waits for its event to be synced. For comparison, it also measures plain bbolt
with one transaction per event. The temporary files are removed afterwards.`,
		flags: func(f *flag.FlagSet) {
			f.DurationVar(&took, "time", took, "duration of each of the seven measurements")
		},
		run: func(ctx context.Context, c *call) (err error) {
			if took <= 0 {
				return usageErrorf("bench: -time must be positive, not %v", took)
			}
			dir, err := os.MkdirTemp(c.args[0], ".savepoint-bench-")
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
			return runBench(ctx, c, dir, took)
		}}
}

// rates holds the measured appends per second.
type rates struct {
	Writers   int     `json:"writers"`
	Savepoint float64 `json:"savepoint"`
	Bbolt     float64 `json:"bbolt"`
}

func runBench(ctx context.Context, c *call, dir string, took time.Duration) error {
	syncs, err := diskrate.Syncs(ctx, dir, took)
	if err != nil {
		return err
	}
	row := func(cells ...string) {
		if !c.json {
			fmt.Fprintf(c.out, "%-8s %12s %12s\n", cells[0], cells[1], cells[2])
			c.out.Flush() // each part takes seconds; a write error is sticky and reported later
		}
	}
	if !c.json {
		fmt.Fprintf(c.out, "%s syncs per second\n\nappends per second:\n", term.Thousands(int64(syncs)))
	}
	row("WRITERS", "SAVEPOINT", "BBOLT")
	all := []rates{}
	for _, writers := range []int{1, 8, 64} {
		r := rates{Writers: writers}
		if r.Savepoint, err = appends(ctx, filepath.Join(dir, fmt.Sprint("savepoint", writers)), writers, took); err != nil {
			return err
		}
		if r.Bbolt, err = diskrate.Bbolt(ctx, filepath.Join(dir, fmt.Sprint("bbolt", writers)), writers, took); err != nil {
			return err
		}
		row(fmt.Sprint(writers), term.Thousands(int64(r.Savepoint)), term.Thousands(int64(r.Bbolt)))
		all = append(all, r)
	}
	if c.json {
		c.printJSON(map[string]any{"syncs": syncs, "appends": all})
	}
	return nil
}

// noted is the benchmark's event. The state counts how often it was applied.
type noted struct{ Text string }

func (noted) Apply(n *struct{ Notes int }, _ savepoint.Meta) error { n.Notes++; return nil }

// appends measures the events per second that the writers can append. Each writer has its own
// machine and waits for every append to be durable.
func appends(ctx context.Context, path string, writers int, took time.Duration) (rate float64, err error) {
	db, err := savepoint.OpenContext(exchange.WithScratch(ctx), path, nil)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	s, err := savepoint.Register(db, savepoint.Kind[struct{ Notes int }]{Name: "bench", Events: savepoint.Events[struct{ Notes int }]{"noted": noted{}}})
	if err != nil {
		return 0, err
	}
	event := noted{strings.Repeat("savepoint ", 20)}
	errs := make([]error, writers)
	var n atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for w := range writers {
		all.Go(func() {
			for errs[w] == nil && time.Since(began) < took && ctx.Err() == nil {
				_, errs[w] = s.Append(ctx, fmt.Sprint(w), event)
				if errs[w] == nil {
					n.Add(1)
				}
			}
		})
	}
	all.Wait()
	rate = float64(n.Load()) / time.Since(began).Seconds()
	return rate, errors.Join(append(errs, context.Cause(ctx))...)
}
