package growth

import (
	"testing"
	"time"

	"github.com/liap-tui/savepoint/bench/internal/host"
)

// cost is what all goroutines of the process have used.
type cost struct {
	cpu     time.Duration // user and system
	read    int64         // bytes returned by system calls; pages of a mapped file do not count
	written int64         // bytes passed to system calls
}

// costOf returns what the process used while fn ran.
func costOf(b *testing.B, fn func()) cost {
	b.Helper()
	read, written := ioCounters(b)
	start := cpuTime()
	fn()
	cpu := cpuTime() - start
	readAfter, writtenAfter := ioCounters(b)
	return cost{cpu, readAfter - read, writtenAfter - written}
}

// reportCost reports a cost as the metrics name-cpu-ms, name-read-MB and name-written-MB.
func reportCost(b *testing.B, name string, c cost) {
	b.ReportMetric(c.cpu.Seconds()*1e3, name+"-cpu-ms")
	b.ReportMetric(float64(c.read)/1e6, name+"-read-MB")
	b.ReportMetric(float64(c.written)/1e6, name+"-written-MB")
}

// ioCounters returns the bytes that the process has read and written so far.
func ioCounters(b *testing.B) (read, written int64) {
	b.Helper()
	read, written, err := host.IO()
	if err != nil {
		b.Skipf("the system does not count the I/O of a process: %v", err)
	}
	return read, written
}
