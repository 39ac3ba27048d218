//go:build !linux

package unwritten

import "os"

// Reset does nothing, because only Linux has the fault.
func Reset(*os.File) (Report, error) { return Report{}, nil }
