//go:build !unix

package bolt

import "testing"

// makePipe skips the test, because this system has no named pipes in the file system.
func makePipe(t *testing.T, _ string) {
	t.Skip("not on this system: a file that is a pipe")
}
