//go:build unix

package atomicfile

import (
	"os"
	"syscall"
)

// OtherOwner compares the owners of two files, have and want. uid and gid are the user and group of
// want. The result other reports whether the two files differ in user or group. It is false if the
// system does not report owners.
func OtherOwner(have, want os.FileInfo) (uid, gid int, other bool) {
	h, ok1 := have.Sys().(*syscall.Stat_t)
	w, ok2 := want.Sys().(*syscall.Stat_t)
	if !ok1 || !ok2 {
		return 0, 0, false
	}
	return int(w.Uid), int(w.Gid), h.Uid != w.Uid || h.Gid != w.Gid
}
