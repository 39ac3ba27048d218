package long

import (
	"runtime"
	"testing"
)

// SkipOnWindows skips a test that needs a feature that is not available on Windows.
func SkipOnWindows(t testing.TB, feature string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("not on this system: the test needs " + feature)
	}
}
