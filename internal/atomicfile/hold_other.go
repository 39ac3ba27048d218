//go:build !unix || solaris || aix

package atomicfile

import (
	"os"
	"runtime"
)

func hold(*os.File) bool { return true }

// left reports whether a file is abandoned. It relies on Windows refusing to remove a file that
// another process has open.
func left(f *os.File) bool {
	return runtime.GOOS == "windows" && f.Close() == nil && os.Remove(f.Name()) == nil
}
