package fakestore

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// DefaultDelay is the default of backup.Options.Delay before Main shortens it.
var DefaultDelay = continuous.DefaultDelay

// Main runs a package's tests with shorter delays, and exits. It runs more tests in parallel than
// there are processors, because a continuous backup spends most of its time waiting.
func Main(m *testing.M) {
	flag.Parse()
	flag.Set("test.parallel", "8")
	continuous.ShortPeriod = 100 * time.Millisecond // The tests with a fake clock use this for an hour.
	if !long.Benchmarks() {
		continuous.DefaultDelay, continuous.FirstPause = 3*time.Millisecond, time.Millisecond
	}
	os.Exit(long.Run(m))
}
