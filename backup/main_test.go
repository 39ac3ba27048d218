package backup_test

import (
	"flag"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/long"
)

// TestMain lets more tests run at once than there are processors: a continuous backup waits most of
// the time.
func TestMain(m *testing.M) {
	flag.Parse()
	flag.Set("test.parallel", "8")
	if !long.Benchmarks() {
		backup.Hurry()
	}
	os.Exit(long.Run(m))
}
