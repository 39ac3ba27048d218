// Package host describes the computer on which a benchmark runs. It knows only Linux, and reports
// zero or "unknown" elsewhere.
package host

import (
	"bufio"
	"os"
	"path/filepath"
	"strings"
)

// Device returns the type of the file system that contains dir, and whether it is
// in memory, so that nothing stored there is durable.
func Device(dir string) (fsType string, memory bool) {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return "unknown", false
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "unknown", false
	}
	f, err := os.Open("/proc/self/mounts")
	if err != nil {
		return "unknown", false
	}
	defer f.Close()
	longest, fsType := -1, "unknown"
	for in := bufio.NewScanner(f); in.Scan(); {
		p := strings.Fields(in.Text())
		if len(p) < 3 {
			continue
		}
		at := p[1]
		if (dir == at || at == "/" || strings.HasPrefix(dir, at+"/")) && len(at) >= longest {
			longest, fsType = len(at), p[2]
		}
	}
	return fsType, fsType == "tmpfs" || fsType == "ramfs"
}
