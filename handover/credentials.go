package handover

import (
	"cmp"
	"net"
)

// credentials returns the user and the process at the other end of c. The pid is 0 if it is
// unknown.
func credentials(c *net.UnixConn) (uid, pid int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, 0, err
	}
	controlErr := raw.Control(func(fd uintptr) { uid, pid, err = peerCredentials(int(fd)) })
	return uid, pid, cmp.Or(controlErr, err)
}
