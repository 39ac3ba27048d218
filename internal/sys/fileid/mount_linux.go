package fileid

import "github.com/moby/sys/mountinfo"

// IsMount reports whether something is mounted on path. It returns false if it cannot tell.
func IsMount(path string) bool {
	mounted, err := mountinfo.Mounted(path)
	return err == nil && mounted
}
