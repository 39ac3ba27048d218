package miniotest

import "syscall"

// dieWithParent has the kernel kill the server if the test panics or times out.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
