package atomicfile

import (
	"os"
	"path/filepath"
)

// Abs returns a path that stays valid if the process changes its working directory. Call it as soon
// as a path is received. An empty path stays empty.
func Abs(path string) string {
	if path == "" {
		return ""
	}
	if abs, err := filepath.Abs(path); err == nil { // fails only without a working directory
		return abs
	}
	return path
}

// Belong gives the new file or directory at path the same owner as the file or directory named by
// to. It does so only if the process runs as root. That way, whatever root creates in another
// user's directory remains usable by that user.
func Belong(path, to string) {
	if os.Geteuid() != 0 {
		return
	}
	have, err := os.Lstat(path)
	if err != nil {
		return
	}
	if want, err := os.Stat(to); err == nil {
		if uid, gid, other := OtherOwner(have, want); other {
			_ = os.Lchown(path, uid, gid) // best effort: even root may lack the permission
		}
	}
}
