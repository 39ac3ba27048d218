package bolt

import (
	"os"
	"testing"

	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/test/long"
)

func TestMain(m *testing.M) {
	boltbridge.ReplayCheckpoints = !long.Benchmarks()
	os.Exit(long.RunOnDisk(m))
}

// needsReplace skips a test that vacuums, renames, removes or truncates an open file, on a system
// that does not allow it.
func needsReplace(t *testing.T) {
	t.Helper()
	if !system.Replaceable {
		t.Skip("not on this system: an open file cannot be replaced, renamed or truncated")
	}
}

// leavesMapped skips a test in which bbolt panics, on a system where the test could not remove its
// directory afterward.
func leavesMapped(t *testing.T) {
	t.Helper()
	if !system.Replaceable {
		t.Skip("not on this system: the file stays mapped after a panic, and cannot be removed")
	}
}
