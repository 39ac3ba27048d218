package measure

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Written syncs the file system, and returns how many bytes all processes have written so far to
// the device that holds dir. On an otherwise idle host, the difference between two calls is what
// was written in between, including the file system's own journal. (The per-process counters in
// /proc/self/io count entire page cache folios, even if only a few bytes changed.) ok is false if
// the number is unknown.
func Written(dir string) (bytes int64, ok bool) {
	f, err := os.Open(dir)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	var st unix.Stat_t
	if unix.Syncfs(int(f.Fd())) != nil || unix.Fstat(int(f.Fd()), &st) != nil {
		return 0, false
	}
	b, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return 0, false
	}
	const sectorsWritten, sector = 6, 512
	fields := strings.Fields(string(b))
	if len(fields) <= sectorsWritten {
		return 0, false
	}
	n, err := strconv.ParseInt(fields[sectorsWritten], 10, 64)
	return n * sector, err == nil
}
