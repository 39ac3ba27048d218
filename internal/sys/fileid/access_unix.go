//go:build unix

package fileid

import (
	"os"

	"golang.org/x/sys/unix"
)

// OpenForWriting reports whether f was opened for reading and writing, by whichever process.
func OpenForWriting(f *os.File) bool {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	return err == nil && flags&unix.O_ACCMODE == unix.O_RDWR
}
