package cli_test

import (
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/bridge/admintime"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) {
	admintime.Relax()
	os.Exit(long.Run(m))
}
