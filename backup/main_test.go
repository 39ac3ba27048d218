package backup_test

import (
	"flag"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestMain runs more tests in parallel than there are processors, because a continuous backup
// spends most of its time waiting.
func TestMain(m *testing.M) {
	flag.Parse()
	flag.Set("test.parallel", "8")
	if !long.Benchmarks() {
		backup.Hurry()
	}
	os.Exit(long.Run(m))
}
