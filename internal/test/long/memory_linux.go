package long

import "syscall"

// inMemory returns a RAM-backed directory with at least 2 GiB free, or "".
func inMemory() string {
	const dir = "/dev/shm"
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 2<<30 {
		return ""
	}
	return dir
}
