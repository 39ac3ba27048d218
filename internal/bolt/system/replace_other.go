//go:build !unix

package system

import "os"

// Replaceable reports whether a file can be replaced while it is open.
const Replaceable = false

// KeepOwner does nothing, because files are never replaced on this system.
func KeepOwner(*os.File, os.FileInfo) error { return nil }
