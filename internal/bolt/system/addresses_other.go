//go:build !linux && !freebsd && !netbsd && !dragonfly

package system

import "math"

// addressLimit reports no limit on the process's address space. OpenBSD has none, and on macOS the
// system's own maps are so large that a limit says little about what is left.
func addressLimit() uint64 { return math.MaxUint64 }
