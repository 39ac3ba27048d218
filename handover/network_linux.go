package handover

import (
	"errors"
	"net"
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"
)

// reachableBy reports whether l is of use to the process whose connection c this process has
// accepted. It is of no use if it belongs to this process's network namespace and the other process
// is in a different one. The result is nil if that is unknown, as it is before Linux 5.14.
func reachableBy(c *net.UnixConn, l listener) *bool {
	if _, ok := l.(*net.UnixListener); ok && !strings.HasPrefix(l.Addr().String(), "@") {
		return new(true) // It is reached through the file system.
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	own, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	if err != nil {
		return nil
	}
	// Both ends of a Unix connection belong to the namespace of the process that has connected.
	return new(networkOf(c) == own || networkOf(l) != own)
}

// networkOf identifies the network namespace of socket. It returns 0 if socket is closed.
func networkOf(socket passable) (id uint64) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { id, _ = unix.GetsockoptUint64(int(fd), unix.SOL_SOCKET, unix.SO_NETNS_COOKIE) })
	}
	return id
}

// absentHere reports whether addr is a TCP address on which certainly no process listens in this
// network namespace.
func absentHere(addr string) bool {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return false
	}
	l, err := net.Listen("tcp", addr)
	if err == nil {
		l.Close()
	}
	return err == nil || errors.Is(err, unix.EADDRNOTAVAIL)
}
