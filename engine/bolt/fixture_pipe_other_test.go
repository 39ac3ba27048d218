//go:build !unix || solaris || aix

package bolt

import "testing"

// makePipe skips the test, because package syscall cannot make a named pipe on this system.
func makePipe(t *testing.T, _ string) {
	t.Skip("not on this system: a file that is a pipe")
}
