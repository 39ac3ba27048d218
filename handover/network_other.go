//go:build !linux

package handover

import "net"

// Only Linux has network namespaces.

func reachableBy(*net.UnixConn, listener) *bool { return nil }

func absentHere(string) bool { return false }
