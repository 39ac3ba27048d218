//go:build !unix

package beside

func writable(string) bool { return true }
