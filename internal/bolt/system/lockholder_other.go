//go:build !linux

package system

// LockHolder returns a generic description, because this system does not report which process holds
// a lock.
func LockHolder(string) string { return "another process, or in this one" }
