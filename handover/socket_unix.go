//go:build unix

package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"

	"github.com/liap-tui/savepoint/internal/sys/unixsocket"
)

func listenPrivate(path string) (*unixsocket.Socket, error) { return unixsocket.Listen(path) }

// dialPrivate connects to the socket at path if it belongs to this user. It returns nil and no
// error if no process is listening.
func dialPrivate(path string) (*net.UnixConn, error) {
	info, err := os.Lstat(path)
	if err != nil || info.Mode().Type() != fs.ModeSocket {
		return nil, nil // Opening the database reports a problem with its directory.
	}
	if err := checkUser(int(info.Sys().(*syscall.Stat_t).Uid)); err != nil {
		return nil, fmt.Errorf("%s: %w, or remove the socket if no server is running", path, err)
	}
	c, err := unixsocket.Dial(context.Background(), path)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT) {
		return nil, nil
	}
	return c, err
}

// writeWithSocket writes a prefix of b together with the descriptor of socket.
func writeWithSocket(c *net.UnixConn, b []byte, socket passable) (n int, err error) {
	// The File method could switch the socket to blocking mode in both processes.
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, err
	}
	controlErr := raw.Control(func(fd uintptr) { n, _, err = c.WriteMsgUnix(b, syscall.UnixRights(int(fd)), nil) })
	return n, cmp.Or(controlErr, err)
}

// readWithFiles reads into b, and returns the descriptors that came with those bytes.
func readWithFiles(c *net.UnixConn, b []byte) (n int, files []*os.File, err error) {
	control := make([]byte, syscall.CmsgSpace(4*64))
	n, size, _, _, err := c.ReadMsgUnix(b, control)
	if err != nil {
		return 0, nil, err
	}
	if n == 0 {
		return 0, nil, io.EOF
	}
	messages, err := syscall.ParseSocketControlMessage(control[:size])
	for _, m := range messages {
		fds, _ := syscall.ParseUnixRights(&m) // Other control messages have none.
		for _, fd := range fds {
			files = append(files, os.NewFile(uintptr(fd), "handover"))
		}
	}
	return n, files, err
}

func addressInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }
