package fileid

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// IsMount reports whether something is mounted on path.
func IsMount(path string) bool {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, 0, &s) == nil && s.Attributes_mask&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return s.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
	}
	table, _ := os.ReadFile("/proc/self/mountinfo") // before Linux 5.8, and in some sandboxes
	path, _ = filepath.Abs(path)
	path, err := filepath.EvalSymlinks(path)
	return err == nil && listsMount(string(table), path)
}

// listsMount reports whether a table in the format of /proc/self/mountinfo has a mount on path.
func listsMount(table, path string) bool {
	path = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace(path)
	for line := range strings.Lines(table) {
		if fields := strings.Split(line, " "); len(fields) > 4 && fields[4] == path {
			return true
		}
	}
	return false
}
