//go:build !linux

package postgres

import "syscall"

// limitSilence does nothing, because only Linux has a timeout for unacknowledged data.
func limitSilence(string, string, syscall.RawConn) error { return nil }
