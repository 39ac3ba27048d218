package host

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// UsedByOthers returns the CPU time that all other processes have used since boot, or 0 if it is
// unknown.
func UsedByOthers() time.Duration {
	system, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	line, _, _ := strings.Cut(string(system), "\n")
	// cpu user nice system idle iowait irq softirq steal
	return ticks(strings.Fields(line), 1, 2, 3, 6, 7, 8) - ProcessorTime()
}

// ProcessorTime returns the CPU time that this process has used, with a resolution of 10 ms, or 0
// if it is unknown.
func ProcessorTime() time.Duration {
	own, err := os.ReadFile("/proc/self/stat")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(own), ") ") // the process name may contain spaces
	return ticks(strings.Fields(rest), 11, 12)   // utime and stime are fields 14 and 15, state is field 3
}

// ticks returns the sum of some fields, which are in hundredths of a second.
func ticks(fields []string, which ...int) (sum time.Duration) {
	for _, i := range which {
		if i < len(fields) {
			n, _ := strconv.ParseInt(fields[i], 10, 64)
			sum += time.Duration(n) * 10 * time.Millisecond
		}
	}
	return sum
}
