package swarm

import (
	"testing"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) {
	boltbridge.ReplayCheckpoints = true
	long.Run(m)
}
