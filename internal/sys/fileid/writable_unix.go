//go:build unix

package fileid

import "golang.org/x/sys/unix"

// Writable reports whether this process may create files in dir.
func Writable(dir string) bool { return unix.Access(dir, unix.W_OK) == nil }
