package measure

import (
	"testing"
	"time"
)

// BenchmarkAuthor runs the author's load in each shape. It fails if the p99 of an operation misses
// the author's target by more than the host's own noise, which is the p99 of synced 4 KiB writes to
// another file during the same run. If other processes use more than a tenth of the CPUs, a miss
// would say nothing about savepoint, so the results are only reported. TMPDIR must be on a disk.
func BenchmarkAuthor(b *testing.B) {
	games, duration := AuthorGames, 10*time.Second
	if testing.Short() { // only checks that the benchmark runs
		games, duration = 200, time.Second
	}
	for _, shape := range []string{"steady", "burst", "wave"} {
		b.Run(shape, func(b *testing.B) {
			for range b.N {
				r, err := Author(b.TempDir(), games, shape, duration)
				if err != nil {
					b.Fatal(err)
				}
				noise, judged := r.Disk.Quantile(0.99), !testing.Short() && r.Others <= 0.1
				b.ReportMetric(noise.Seconds()*1e3, "ms-p99/disk")
				for op, target := range Targets {
					l := &r.Latencies[op]
					p99 := l.Quantile(0.99)
					b.ReportMetric(p99.Seconds()*1e3, "ms-p99/"+[...]string{"save", "load", "snapshot", "recovery", "refused"}[op])
					if judged && p99 > target+noise {
						b.Errorf("p99 of a %v is %v: the target is %v, and the disk alone has %v", Operation(op), p99, target, noise)
					}
				}
				b.ReportMetric(100*r.Others, "%-others")
				if judged && r.Done < r.Wanted*99/100 {
					b.Errorf("%d of %d operations were done", r.Done, r.Wanted)
				}
				b.Logf("a state has %d bytes, the events of a game %d at the start; judged: %v", r.StateBytes, r.LogBytes, judged)
			}
		})
	}
}
