//go:build !unix

package handover

import (
	"errors"
	"net"
	"os"

	"github.com/liap-tui/savepoint/internal/sys/unixsocket"
)

// These systems have no handover socket, so a new process waits for the file's lock.

func listenPrivate(string) (*unixsocket.Socket, error) { return nil, errNoSockets }

func dialPrivate(string) (*net.UnixConn, error) { return nil, nil }

func writeWithSocket(*net.UnixConn, []byte, passable) (int, error) { return 0, errNoSockets }

func readWithFiles(*net.UnixConn, []byte) (int, []*os.File, error) { return 0, nil, errNoSockets }

// addressInUse reports whether err may mean that the address is in use. The codes differ by system.
func addressInUse(err error) bool {
	call, ok := errors.AsType[*os.SyscallError](err)
	return ok && call.Syscall == "bind"
}
