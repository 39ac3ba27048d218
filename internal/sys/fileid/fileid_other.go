//go:build !linux && !darwin && !freebsd && !netbsd && !windows

package fileid

import "os"

// of returns the zero ID, because this package cannot identify files on this system. ID.Is then
// never reports that two files are the same.
func of(*os.File) ID { return ID{} }

func at(string) ID { return ID{} }
