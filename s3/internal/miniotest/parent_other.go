//go:build !linux

package miniotest

import "syscall"

// dieWithParent returns nil: only Linux can kill a process when its parent exits.
func dieWithParent() *syscall.SysProcAttr { return nil }
