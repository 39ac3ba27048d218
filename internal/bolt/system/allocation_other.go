//go:build !linux

package system

import (
	"errors"
	"math"
	"os"
)

// Allocate is not implemented on this system.
func Allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }

// Unallocated returns 0. No holes are reported on this system, because Allocate could not fill
// them.
func Unallocated(*os.File) int64 { return 0 }

// NextHoleStart returns math.MaxInt64, which means that no hole follows; see Unallocated.
func NextHoleStart(*os.File, int64) int64 { return math.MaxInt64 }

// HoleEnd returns from, which means that there is no hole at that offset; see Unallocated.
func HoleEnd(_ *os.File, from int64) int64 { return from }
