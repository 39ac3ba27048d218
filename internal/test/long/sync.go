package long

import (
	"os"
	"runtime"
	"testing"

	"github.com/liap-tui/savepoint/internal/sys/nosync"
)

// SyncVariable is the environment variable that says whether the tests sync their files: "on" or
// "off". If it is unset, SkipSyncs decides. Only test binaries read it.
const SyncVariable = "SAVEPOINT_TEST_SYNC"

// A test binary that a test has started inherits the decision, even if it never calls SkipSyncs.
func init() { applySyncVariable() }

// SkipSyncs makes a quick run without benchmarks skip syncs, except on Linux. Other systems have no
// directory in memory, and a sync on a Mac takes about 18 ms. It is meant for a TestMain that does
// not call Run.
func SkipSyncs() {
	if runtime.GOOS != "linux" && Quick() && !Benchmarks() && os.Getenv(SyncVariable) == "" {
		os.Setenv(SyncVariable, "off")
		applySyncVariable()
	}
}

func applySyncVariable() {
	if !testing.Testing() {
		return
	}
	switch value := os.Getenv(SyncVariable); value {
	case "off":
		nosync.Enable()
	case "", "on":
	default:
		panic(SyncVariable + "=" + value + `: want "on", "off", or an empty value for the default`)
	}
}
