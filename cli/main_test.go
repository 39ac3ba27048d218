package cli_test

import (
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) {
	bridge.RelaxAdmin()
	os.Exit(long.Run(m))
}
