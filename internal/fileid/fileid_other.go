//go:build !linux && !darwin && !freebsd && !netbsd && !windows

package fileid

import "os"

// of returns the zero ID, so a file is never assumed to be the original without a check.
func of(*os.File) ID { return ID{} }

func at(string) ID { return ID{} }
