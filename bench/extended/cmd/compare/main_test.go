package main

import (
	"bytes"
	"context"
	"encoding/xml"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/bench/extended/measure"
	"github.com/liap-tui/savepoint/bench/internal/host"
)

func TestMain(m *testing.M) {
	measure.ServeIfChild()
	os.Exit(m.Run())
}

// diskDir returns a temporary directory next to the code, because TMPDIR may be in memory.
func diskDir(t *testing.T) string {
	dir, err := os.MkdirTemp(".", ".data-test-")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if _, memory := host.Device(dir); memory {
		t.Skip("the module lies in memory")
	}
	return dir
}

// A run with a few machines prints a table and a RATIO line for each scenario, and writes its
// files.
func TestRun(t *testing.T) {
	dir := diskDir(t)
	out := filepath.Join(dir, "results")
	var stdout, stderr bytes.Buffer
	err := run(context.Background(), []string{"-dir", dir, "-out", out, "-peers", "savepoint-api,savepoint-ref,savepoint-recorded,pebble-by-hand", "-machines", "20", "-writers", "1,30",
		"-rounds", "1", "-duration", "20ms", "-sustained", "20ms", "-wait", "0s", "-only", "durable,steady"}, &stdout, &stderr)
	require.NoError(t, err, stderr.String())
	for _, want := range []string{"RATIO durable-api-20 1 pebble-by-hand ", "RATIO durable-ref-20 30 pebble-by-hand ", "RATIO durable-recorded-20 30 pebble-by-hand ", "### steady, games"} {
		require.Contains(t, stdout.String(), want)
	}
	require.FileExists(t, filepath.Join(out, "compare.md"))
}

// The tail latency of a fixed-rate load is printed and plotted, for a new file and for a second run
// on the same file.
func TestRun_Tail(t *testing.T) {
	dir, out := t.TempDir(), t.TempDir()
	var stdout, stderr bytes.Buffer
	err := run(context.Background(), []string{"-dir", dir, "-out", out, "-machines", "20", "-rounds", "1", "-sustained", "200ms", "-wait", "0s", "-only", "tail", "-peers", "savepoint-recorded,pebble-by-hand"}, &stdout, &stderr)
	require.NoError(t, err, stderr.String())
	for _, file := range []string{"new", "used"} {
		require.Regexp(t, `(?m)^\| savepoint-recorded +\| +`+file+` \| +\d`, stdout.String())
		svg, err := os.ReadFile(filepath.Join(out, "tail-"+file+".svg"))
		require.NoError(t, err)
		require.NoError(t, xml.Unmarshal(svg, new(struct{})))
		require.Contains(t, string(svg), "savepoint-recorded")
	}
}

// Each server plays in a child process, is killed and starts again, and gets a row of figures.
func TestRun_Ordinary(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports all figures")
	}
	var stdout, stderr bytes.Buffer
	err := run(context.Background(), []string{"-dir", diskDir(t), "-machines", "5", "-rounds", "1", "-sustained", "50ms", "-wait", "0s", "-only", "ordinary"}, &stdout, &stderr)
	require.NoError(t, err, stderr.String())
	require.Contains(t, stdout.String(), "5 games in play, 3 finished")
	// Such short CPU times may be rounded to zero, and the device may have no counters. The seven
	// figures between them must be positive.
	const row = ` +\| +[\d.]+k? \|( +[\d.]*[1-9][\d.]*k? \|){7}( +\S+ \|){2}$`
	for _, name := range []string{"savepoint", "savepoint-unrecorded", "savepoint-projection", "sqlite-by-hand", "pebble-by-hand"} {
		require.Regexp(t, `(?m)^\| `+name+row, stdout.String())
	}
}

func TestRun_Refuses(t *testing.T) {
	for _, args := range [][]string{{"-only", "nothing"}, {"-peers", "nobody"}, {"-writers", "0"}, {"-machines", "x"}} {
		require.Error(t, run(context.Background(), args, new(bytes.Buffer), new(bytes.Buffer)))
	}
}
