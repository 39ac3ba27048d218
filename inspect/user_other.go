//go:build !linux

package inspect

import "net/netip"

// checkUser accepts every local connection, because only Linux reports its user.
func checkUser(_, _ netip.AddrPort) error { return nil }
