package inspect

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"syscall"
)

// checkUser returns an error unless the client of a local TCP connection is known to run as this
// process's user or as root. from is the client's address, and to is the server's.
func checkUser(from, to netip.AddrPort) error {
	uid, err := userOf(from, to)
	if err != nil {
		return fmt.Errorf("the operating system user who opened the connection is unknown (%w)", err)
	}
	if uid != 0 && int(uid) != os.Geteuid() {
		return errors.New("the client, possibly a proxy, runs as a different operating system user than this server")
	}
	return nil
}

var errNoProcess = errors.New("no process on this host has the client's end of the connection open")

// userOf asks the kernel which user owns the client's socket of a local TCP connection. from is the
// client's address, and to is the server's. The lookup takes constant time.
func userOf(from, to netip.AddrPort) (uint32, error) {
	s, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, syscall.NETLINK_INET_DIAG)
	if err != nil {
		return 0, os.NewSyscallError("netlink", err)
	}
	defer syscall.Close(s)
	_ = syscall.SetsockoptTimeval(s, syscall.SOL_SOCKET, syscall.SO_RCVTIMEO, &syscall.Timeval{Sec: 1}) // The reply is immediate.
	if err := syscall.Sendto(s, question(from, to), 0, &syscall.SockaddrNetlink{Family: syscall.AF_NETLINK}); err != nil {
		return 0, os.NewSyscallError("netlink", err)
	}
	var reply [512]byte
	n, _, err := syscall.Recvfrom(s, reply[:], 0)
	if err != nil {
		return 0, os.NewSyscallError("netlink", err)
	}
	const stateAt, uidAt, inodeAt, size = 1, 64, 68, 72 // struct inet_diag_msg
	if n < syscall.NLMSG_HDRLEN+size || binary.NativeEndian.Uint16(reply[4:]) != byFamily {
		return 0, errNoProcess
	}
	// A closed socket has no inode, and the kernel reports user 0 for it. If the connection is
	// gone, the kernel may describe a socket that listens on the same port instead.
	msg := reply[syscall.NLMSG_HDRLEN:]
	if binary.NativeEndian.Uint32(msg[inodeAt:]) == 0 || msg[stateAt] == tcpListen {
		return 0, errNoProcess
	}
	return binary.NativeEndian.Uint32(msg[uidAt:]), nil
}

const (
	byFamily  = 20 // SOCK_DIAG_BY_FAMILY, the type of the query and of a successful reply
	tcpListen = 10 // TCP_LISTEN
)

// question returns the netlink request (a struct inet_diag_req_v2) that asks the kernel about one
// TCP connection.
func question(from, to netip.AddrPort) []byte {
	family := byte(syscall.AF_INET)
	if from.Addr().Is6() {
		family = syscall.AF_INET6
	}
	q := make([]byte, syscall.NLMSG_HDRLEN, syscall.NLMSG_HDRLEN+56)
	binary.NativeEndian.PutUint32(q, uint32(cap(q)))
	binary.NativeEndian.PutUint16(q[4:], byFamily)
	binary.NativeEndian.PutUint16(q[6:], syscall.NLM_F_REQUEST)
	q = append(q, family, syscall.IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff) // in any state
	q = binary.BigEndian.AppendUint16(q, from.Port())
	q = binary.BigEndian.AppendUint16(q, to.Port())
	for _, end := range []netip.Addr{from.Addr(), to.Addr()} {
		var addr [16]byte
		copy(addr[:], end.AsSlice())
		q = append(q, addr[:]...)
	}
	return append(q, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff) // on any interface, with any cookie
}
