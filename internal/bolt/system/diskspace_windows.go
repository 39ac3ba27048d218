package system

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// DiskSpace returns the number of bytes available to this process on the file's disk, and the
// disk's total size. Both respect the user's quota, and are 0 if the system does not report them.
func DiskSpace(file *os.File) (free, size int64) {
	path, err := filepath.EvalSymlinks(file.Name()) // A link may lead to another volume.
	if err != nil {
		path = file.Name()
	}
	dir, err := windows.UTF16PtrFromString(filepath.Dir(path) + `\`) // A UNC name needs the backslash.
	var available, total uint64
	if err != nil || windows.GetDiskFreeSpaceEx(dir, &available, &total, nil) != nil {
		return 0, 0
	}
	return int64(available), int64(total)
}
