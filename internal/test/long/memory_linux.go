package long

import "syscall"

// inMemory returns a RAM-backed directory that has 2 GiB free and can hold programs, or "".
func inMemory() string {
	const dir = "/dev/shm"
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Bavail*uint64(fs.Bsize) < 2<<30 || fs.Flags&syscall.MS_NOEXEC != 0 {
		return ""
	}
	return dir
}
