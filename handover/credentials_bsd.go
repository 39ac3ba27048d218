//go:build darwin || freebsd

package handover

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// localPeerPID is LOCAL_PEERPID, which only macOS has.
const localPeerPID = 2

func peerCredentials(fd int) (uid, pid int, err error) {
	cred, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, 0, err
	}
	if runtime.GOOS == "darwin" {
		if id, err := unix.GetsockoptInt(fd, unix.SOL_LOCAL, localPeerPID); err == nil {
			pid = id
		}
	}
	return int(cred.Uid), pid, nil
}
