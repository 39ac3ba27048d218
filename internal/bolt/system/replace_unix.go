//go:build unix

package system

import (
	"os"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// Replaceable reports whether a file can be replaced while it is open.
const Replaceable = true

// KeepOwner gives f the same owner and permissions as the file that other describes.
func KeepOwner(f *os.File, other os.FileInfo) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if uid, gid, differs := atomicfile.OtherOwner(info, other); differs {
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
	}
	return f.Chmod(other.Mode().Perm())
}
