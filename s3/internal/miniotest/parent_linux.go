package miniotest

import "syscall"

// dieWithParent returns process attributes that make the kernel kill the server when the test
// process exits, as after a panic or a timeout.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
