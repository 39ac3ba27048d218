//go:build !linux

package btrfs

import "os"

func onBtrfs(*os.File) file { return nil }
