//go:build !unix || solaris || aix

package atomicfile

import (
	"os"
	"runtime"
)

func hold(*os.File) bool { return true }

// left reports whether a lock file is abandoned, which means that no process has it open. It finds
// out by closing and removing the file, because Windows refuses to remove a file that another
// process has open. On other systems it always returns false.
func left(f *os.File) bool {
	return runtime.GOOS == "windows" && f.Close() == nil && os.Remove(f.Name()) == nil
}
