//go:build slow

package cli_test

import (
	"math/bits"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
)

type diary struct {
	Day        int
	Text, Mood string
}

// dayPassed is a small event that changes a large value.
type dayPassed struct{}

func (dayPassed) Apply(d *diary, _ savepoint.Meta) error {
	d.Day++
	d.Text = d.Text[:len(d.Text)-1] + strconv.Itoa(d.Day%10)
	return nil
}

// A heapWatcher is an output that measures the reachable memory at its writes 1, 2, 4 and so on.
type heapWatcher struct {
	writes, lines uint
	peak          int
}

func (w *heapWatcher) Write(p []byte) (int, error) {
	w.writes++
	w.lines += uint(strings.Count(string(p), "\n"))
	if bits.OnesCount(w.writes) == 1 {
		w.peak = max(w.peak, reachableMiB())
	}
	return len(p), nil
}

func reachableMiB() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // The first one leaves the contents of each sync.Pool, which depend on scheduling.
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc >> 20)
}

// TestBatches_SmallRecords checks that a batch counts the memory of records that have little data.
// It must not run in parallel with other tests.
func TestBatches_SmallRecords(t *testing.T) {
	long.Sweep(t)
	const moves = 50_000
	path := filepath.Join(t.TempDir(), "s.db")
	within(t, path, scoreKind, func(s *savepoint.Store[score]) {
		for range moves {
			s.Go(t.Context(), "g", won{1})
		}
	})
	var out heapWatcher
	var problems strings.Builder
	before := reachableMiB()
	require.Zero(t, cli.Run(t.Context(), []string{"log", path, "g", "-field", "Points"}, nil, &out, &problems), "%s", &problems)
	assert.Less(t, out.peak-before, 14)
	assert.InDelta(t, moves, out.lines, 2)
}

// TestBatches_Memory runs the commands that hold records in batches on 25 MiB of saves, and on as
// many bytes of changes. It must not run in parallel with other tests.
func TestBatches_Memory(t *testing.T) {
	long.Sweep(t)
	const days = 400
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "d.db")
	kind := savepoint.Kind[diary]{Name: "diary", Recorded: true, Events: savepoint.Events[diary]{"passed": dayPassed{}}}
	text := strings.Repeat("no news ", 8<<10)
	within(t, path, kind, func(s *savepoint.Store[diary]) {
		must(s.Save(ctx, "a", diary{Text: text}))
		must(s.Save(ctx, "b", diary{Text: text}))
		for day := range days {
			d := diary{Day: day, Text: text, Mood: strings.Repeat(strconv.Itoa(day%10), 300)}
			s.GoUpdate(ctx, "saved", func(m *savepoint.Machine[diary]) error { return m.Save(d) })
			s.Go(ctx, []string{"a", "b"}[day%2], dayPassed{})
		}
	})
	for command, mostMiB := range map[string]int{
		"log saved -field Day -json":                 30, // This includes a page of the log.
		"log saved -newest -wide":                    20,
		"query -event passed -field Text -n 0 -json": 16,
	} {
		words := strings.Fields(command)
		args := append([]string{words[0], path}, words[1:]...)
		var out heapWatcher
		var errs strings.Builder
		before := reachableMiB()
		require.Zero(t, cli.Run(ctx, args, nil, &out, &errs), &errs)
		assert.Less(t, out.peak-before, mostMiB, command)
		assert.InDelta(t, days, out.lines, 2, "%s prints each record once", command)
	}
}
