package bench_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/bench/internal/latency"
	"github.com/liap-tui/savepoint/bench/internal/reference"
)

// BenchmarkReferenceLoad runs the reference load in each shape, and reports the 99th percentile of
// each operation's latency. The figure for the disk measures synced writes to another file during
// the same run.
func BenchmarkReferenceLoad(b *testing.B) {
	games, duration := reference.Games, 10*time.Second
	if testing.Short() {
		games, duration = 100, 300*time.Millisecond
	}
	operations := []reference.Operation{reference.Save, reference.Load, reference.Snapshot, reference.Rebuild}
	for _, shape := range []string{"steady", "burst", "wave"} {
		b.Run(shape, func(b *testing.B) {
			var disk latency.Histogram
			latencies := make([]latency.Histogram, len(operations))
			for b.Loop() {
				dir := b.TempDir()
				r, err := reference.Run(dir, games, shape, duration)
				require.NoError(b, err)
				require.NoError(b, os.RemoveAll(dir))
				disk.Merge(&r.Disk)
				for i, op := range operations {
					latencies[i].Merge(&r.Latencies[op])
				}
			}
			b.ReportMetric(0, "ns/op") // omits it: the schedule sets the duration
			reportP99(b, "disk", &disk)
			for i, op := range operations {
				reportP99(b, op.String(), &latencies[i])
			}
		})
	}
}

// reportP99 omits an operation that never occurred, as the rare ones may not with -short.
func reportP99(b *testing.B, name string, h *latency.Histogram) {
	if h.Count() > 0 {
		b.ReportMetric(h.Quantile(0.99).Seconds()*1e3, name+"-p99-ms")
	}
}
