package system

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"syscall"
)

// LockHolder describes the process that holds the file's lock, if the system reports it.
func LockHolder(path string) string {
	pid, err := flockOwner(path)
	switch {
	case err != nil || pid <= 0:
		return "another process, or in this one"
	case pid == os.Getpid():
		return fmt.Sprintf("this process already (pid %d)", pid)
	}
	return fmt.Sprintf("the process with pid %d", pid)
}

// flockOwner returns the process that holds the flock on the file at path, or 0 if it finds none.
// It searches /proc/locks, whose lines have the form "7: FLOCK ADVISORY WRITE 1234 00:2b:8675309 0
// EOF". Here 1234 is the process, and the next field is the file's device and inode.
func flockOwner(path string) (pid int, err error) {
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return 0, err
	}
	f, err := os.Open("/proc/locks")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	major := st.Dev>>8&0xfff | st.Dev>>32&^0xfff
	minor := st.Dev&0xff | st.Dev>>12&^0xff
	file := fmt.Sprintf("%02x:%02x:%d", major, minor, st.Ino)
	for lines := bufio.NewScanner(f); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 6 || fields[1] != "FLOCK" || fields[5] != file {
			continue // another lock, or a waiting process, whose line has "->" as an additional field
		}
		if _, err := fmt.Sscan(fields[4], &pid); err == nil {
			return pid, nil
		}
	}
	return 0, nil
}
