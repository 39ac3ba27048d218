//go:build !unix

package fileid

// Writable returns true, because only an attempt would tell on this system.
func Writable(string) bool { return true }
