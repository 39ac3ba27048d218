package bench_test

import (
	"io"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/internal/host"
	"github.com/liap-tui/savepoint/cli"
)

// BenchmarkLedger runs the command query on recorded profiles whose moves are interleaved. It reports
// the CPU time of the entire process for each move, which includes the server in the row "live".
// The target for the row "file" is 25 µs. "no_field" is the search and its output alone, and in
// "migrated", entire states have to be compared.
func BenchmarkLedger(b *testing.B) {
	if host.CPUTime() == 0 {
		b.Skip("this system does not report CPU time")
	}
	w := newWorld(b, max(1, sized(20)), 1000, 1)
	measure := func(b *testing.B, major uint16, flags ...string) {
		moves := len(w.ids) * int(w.moves)
		if major == 2 { // All of them would take long.
			moves = 1000
		}
		args := append([]string{"query", w.path(), "-n", strconv.Itoa(moves), "-json"}, flags...)
		kind := cli.Kind(profileKind(major))
		runtime.GC()
		before := host.CPUTime()
		for b.Loop() {
			var errs strings.Builder
			require.Zero(b, cli.Run(b.Context(), args, nil, io.Discard, &errs, kind), &errs)
		}
		b.ReportMetric(float64((host.CPUTime()-before).Microseconds())/float64(b.N*moves), "cpu-µs/move")
	}
	b.Run("no_field", func(b *testing.B) { measure(b, 1) })
	b.Run("file", func(b *testing.B) { measure(b, 1, "-field", "Gold") })
	b.Run("list_element", func(b *testing.B) { measure(b, 1, "-field", "Items[99].Level") })
	b.Run("newest", func(b *testing.B) { measure(b, 1, "-field", "Gold", "-newest") })
	b.Run("migrated", func(b *testing.B) { measure(b, 2, "-field", "Gold") })
	b.Run("live", func(b *testing.B) {
		w.startWith(1, savepoint.Options{Admin: true})
		defer w.stop()
		measure(b, 1, "-field", "Gold")
	})
}
