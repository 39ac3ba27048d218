//go:build !windows

package atomicfile

import "os"

// openDir opens a directory, so that it can be synced.
func openDir(dir string) (*os.File, error) { return os.Open(dir) }

// cannotSyncDir reports whether err means that f is a directory that the system is unable to sync.
func cannotSyncDir(*os.File, error) bool { return false }
