// Package dbtest opens databases for the tests of the public API, and checks their results. It
// works with any kind; the games that the tests share are in the packages next to it.
package dbtest

import (
	"log/slog"
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// Main runs a package's tests and exits. It discards the default logger's output, because many
// tests provoke errors.
func Main(m *testing.M) {
	boltbridge.ReplayCheckpoints = !long.Benchmarks()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	os.Exit(long.Run(m))
}
