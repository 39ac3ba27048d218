package growth

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// stateSizes returns the encoded sizes to compare, and how many events on the larger state cover
// several digests and snapshots.
func stateSizes() (small, large, events int) {
	if testing.Short() {
		return 1000, 20_000, 512
	}
	return 1000, 1_000_000, 1 << 16
}

// eachShape runs fn for each shape, and with Kind.Normalized too where that makes a difference.
// walks reports whether each event walks through the state.
func eachShape(b *testing.B, fn func(b *testing.B, s *shapedStore, walks bool)) {
	for _, shape := range shapes {
		run := func(name string, m mode) {
			b.Run(name, func(b *testing.B) {
				for range b.N {
					s := shape.open(b, m)
					// The first calls of a kind get extra checks, once per process.
					s.create("warm-up", 1000)
					s.repeat(b, "warm-up", 1024, touchOne, failCheck)
					fn(b, s, shape.walked && m != normalized)
				}
				b.ReportMetric(0, "ns/op")
			})
		}
		if run(shape.name, unrecorded); shape.walked {
			run(shape.name+",Normalized", normalized)
		}
	}
}

// repeat plays the actions n times and returns the CPU time per round, in microseconds. Writes
// reach the disk in groups of 64, as on a busy server, and the final checkpoint counts.
func (s *shapedStore) repeat(b *testing.B, id string, n int, actions ...action) float64 {
	checkpoint := func() { require.NoError(b, s.db.Pause(context.Background(), func() error { return nil })) }
	checkpoint()
	runtime.GC()
	c := costOf(b, func() {
		for i := range n {
			for _, a := range actions {
				switch ack := s.play(id, a, i); {
				case a == failCheck && !errors.Is(ack.Err(), savepoint.ErrRefused):
					b.Fatalf("the move was not rejected: %v", ack.Err())
				case a != failCheck && (i%64 == 63 || i == n-1):
					require.NoError(b, ack.Err())
				}
			}
		}
		checkpoint()
	})
	return c.cpu.Seconds() * 1e6 / float64(n)
}

// BenchmarkStateEvent compares an event that changes one element of a 1 KB and of a 1 MB state.
func BenchmarkStateEvent(b *testing.B) {
	eachShape(b, func(b *testing.B, s *shapedStore, walks bool) {
		small, large, n := stateSizes()
		s.create("small", small)
		s.create("large", large)
		onSmall := s.repeat(b, "small", n, touchOne)
		if walks {
			n = 200 // Each takes milliseconds.
		}
		onLarge := s.repeat(b, "large", n, touchOne)
		b.ReportMetric(onSmall, "small-cpu-µs")
		b.ReportMetric(onLarge, "large-cpu-µs")
		b.ReportMetric(onLarge/onSmall, "large/small")
	})
}

// BenchmarkStateRecorded measures a recorded move that changes one element of a large state. At the
// largest size, a map has 100,000 keys.
func BenchmarkStateRecorded(b *testing.B) {
	sizes := []int{100_000, 1_000_000, 3_100_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, shape := range shapes {
		for _, size := range sizes {
			b.Run(fmt.Sprintf("%s/%dKB", shape.name, size/1000), func(b *testing.B) {
				s := shape.open(b, recorded)
				s.create("large", size)
				s.repeat(b, "large", 2, touchOne) // The first record holds the entire state.
				b.ReportAllocs()
				b.ResetTimer()
				b.ReportMetric(s.repeat(b, "large", b.N, touchOne), "cpu-µs/op")
			})
		}
	}
}

// BenchmarkStateRejected compares moves that Check rejects with accepted ones, on a 1 MB state. The
// figure for alternating moves is the mean of both.
func BenchmarkStateRejected(b *testing.B) {
	eachShape(b, func(b *testing.B, s *shapedStore, walks bool) {
		_, large, n := stateSizes()
		s.create("large", large)
		rejected := s.repeat(b, "large", n, failCheck)
		if walks {
			n = 200
		}
		accepted := s.repeat(b, "large", n, touchOne)
		alternating := s.repeat(b, "large", n, touchOne, failCheck) / 2
		b.ReportMetric(accepted, "accepted-cpu-µs")
		b.ReportMetric(rejected, "rejected-cpu-µs")
		b.ReportMetric(alternating, "alternating-cpu-µs")
		b.ReportMetric(max(rejected, alternating)/accepted, "worst/accepted")
	})
}

// BenchmarkStateAt reports the slowest Store.At on a 1 MB state, after moves that change one
// element or all of them. A load after a crash does the same work as At for the latest move.
func BenchmarkStateAt(b *testing.B) {
	for a, name := range []string{touchOne: "one", touchAll: "all"} {
		b.Run(name, func(b *testing.B) {
			eachShape(b, func(b *testing.B, s *shapedStore, walks bool) {
				_, large, most := stateSizes()
				s.create("large", large)
				moves := 0
				for start := cpuTime(); moves < most && cpuTime()-start < 2*time.Second; moves += 64 {
					for i := range 64 {
						if ack := s.play("large", action(a), moves+i); i == 63 {
							require.NoError(b, ack.Err())
						}
					}
				}
				// The slowest moves are those just before a snapshot.
				var worst time.Duration
				snapshots := s.stored("large")
				for _, seq := range append(snapshots[2:], uint64(moves+2)) {
					measure := func() time.Duration {
						runtime.GC()
						return costOf(b, func() { s.at("large", seq-1) }).cpu
					}
					if cpu := measure(); cpu > worst { // A maximum is sensitive to noise, so measure it again.
						worst = max(worst, min(cpu, measure()))
					}
				}
				b.ReportMetric(worst.Seconds()*1e3, "worst-cpu-ms")
				b.ReportMetric(float64(moves), "moves")
				b.ReportMetric(float64(len(snapshots)), "snapshots")
			})
		})
	}
}
