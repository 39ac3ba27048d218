package savepoint_test

import (
	"log/slog"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/long"
)

// TestMain runs the tests in the root of the module, whose documents and files they read.
func TestMain(m *testing.M) {
	if err := os.Chdir(".."); err != nil {
		panic(err)
	}
	slog.SetDefault(slog.New(slog.DiscardHandler)) // many tests provoke errors
	os.Exit(long.Run(m))
}
