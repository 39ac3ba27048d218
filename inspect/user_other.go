//go:build !linux

package inspect

import "net/netip"

// checkUser accepts every local connection, because the user who opened a connection can be
// determined only on Linux.
func checkUser(_, _ netip.AddrPort) error { return nil }
