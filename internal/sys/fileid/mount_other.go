//go:build !linux

package fileid

// IsMount returns false, because this package cannot recognize mount points on this system.
func IsMount(string) bool { return false }
