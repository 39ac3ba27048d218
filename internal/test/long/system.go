package long

import (
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
)

// SkipOnWindows skips a test that needs a feature that is not available on Windows.
func SkipOnWindows(t testing.TB, feature string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("not on this system: the test needs " + feature)
	}
}

// Race reports whether the race detector is on. "make race" uses the quick sizes, so a test can call
// Race to keep cases there that it omits from other quick runs.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Emulator returns the program in SAVEPOINT_TEST_EMULATOR, such as qemu-aarch64, which runs a test
// binary that was built for another processor. It returns "" if the tests run natively.
func Emulator() string { return os.Getenv("SAVEPOINT_TEST_EMULATOR") }

// Self returns a command that runs this test binary with args, under the Emulator if there is one.
func Self(args ...string) *exec.Cmd {
	if emulator := Emulator(); emulator != "" {
		return exec.Command(emulator, append([]string{os.Args[0]}, args...)...)
	}
	return exec.Command(os.Args[0], args...)
}
