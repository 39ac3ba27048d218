//go:build !linux

package system

// BootID returns 0, because the ID is unknown on this system. A file that was not closed therefore
// always gets a full check.
func BootID() uint64 { return 0 }
