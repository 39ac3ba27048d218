//go:build !linux

package beside

func isMount(string) bool { return false }
