//go:build slow

package cli_test

import (
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestLive_Allocations checks that a command that reads every machine allocates, together with the
// server, at most six times as much as it does on the closed file.
func TestLive_Allocations(t *testing.T) {
	long.Sweep(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // Each worker may open a connection.
	path := filepath.Join(t.TempDir(), "games.db")
	o := savepoint.Options{Archive: archive.Dir(t.TempDir())}
	s := openClubs(t, path, clubs, o)
	for i := range 60 {
		id := fmt.Sprint(i)
		enroll(t, s, id, "ann", "bob")
		if i%2 == 0 {
			must(s.Compact(t.Context(), id, savepoint.Latest()))
		}
	}
	allocated := func(line string) uint64 {
		name, flags, _ := strings.Cut(line, " ")
		args := append([]string{name, path}, strings.Fields(flags)...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		require.Zero(t, cli.Run(t.Context(), args, nil, io.Discard, io.Discard, cli.Kind(clubs), cli.Options(&o)), line)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	lines := []string{"query -archived -actor id-bob", "query -actor id-bob", "ls", "verify", "export"}
	onServer := map[string]uint64{}
	for _, line := range lines {
		allocated(line) // The first run fills the caches of the process.
		onServer[line] = allocated(line)
	}
	require.NoError(t, s.DB().Close())
	for _, line := range lines {
		ratio := float64(onServer[line]) / float64(allocated(line))
		t.Logf("%s: %.1f", line, ratio)
		assert.LessOrEqual(t, ratio, 6.0, line)
	}
}
