package bolt

import (
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) {
	boltbridge.ReplayCheckpoints = !long.Benchmarks()
	os.Exit(long.Run(m))
}
