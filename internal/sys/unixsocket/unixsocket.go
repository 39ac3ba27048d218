// Package unixsocket creates and dials the private sockets next to a database file, whose paths may
// be longer than a socket address.
package unixsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"

	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
)

// maxAddress is the longest socket address that all systems accept.
const maxAddress = 103

// A Socket is a listener with its path, which is absolute because the working directory may change.
type Socket struct {
	*net.UnixListener
	Path string
}

// Listen atomically replaces the socket at path, if any, with one that only this user can connect
// to. Closing the listener does not remove the socket's file.
func Listen(path string) (*Socket, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return nil, fmt.Errorf("%s exists and is not a socket: move or remove it", path)
	}
	// Create the socket in a directory that no other user can enter, so that none can connect
	// before the socket's mode is set.
	private, err := atomicfile.NewTempDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer private.Remove()
	created := filepath.Join(private.Path, "s")
	var l *net.UnixListener
	err = withAddress(created, func(address string) (err error) {
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: address, Net: "unix"})
		return err
	})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err = os.Chmod(created, 0o600); err == nil {
		err = os.Rename(created, path)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return &Socket{l, atomicfile.Abs(path)}, nil
}

// Remove removes the socket's file, if it still exists.
func (s *Socket) Remove() error {
	if err := os.Remove(s.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Dial connects to the socket at path.
func Dial(ctx context.Context, path string) (c *net.UnixConn, err error) {
	err = withAddress(path, func(address string) error {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", address)
		c, _ = conn.(*net.UnixConn)
		return err
	})
	return c, err
}

// withAddress calls use with a socket address that refers to path, even if path is too long to be
// an address. On Linux, it shortens a long path with /proc/self/fd and a file descriptor for the
// directory. Unlike the symbolic link that is used otherwise, this needs no writable temporary
// directory.
func withAddress(path string, use func(address string) error) error {
	if len(path) <= maxAddress {
		return use(path)
	}
	if runtime.GOOS == "linux" {
		dir, err := os.Open(filepath.Dir(path))
		if err != nil {
			return err
		}
		defer dir.Close()
		if address := fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)); len(address) <= maxAddress {
			return use(address)
		}
	}
	return withLink(atomicfile.Abs(path), use)
}

// withLink calls use with an address that reaches path through a temporary symbolic link.
func withLink(path string, use func(address string) error) error {
	parent := os.TempDir()
	if len(parent) > maxAddress/2 {
		parent = "/tmp"
	}
	links, err := os.MkdirTemp(parent, "savepoint-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(links)
	link := filepath.Join(links, "l")
	target, address := filepath.Dir(path), filepath.Join(link, filepath.Base(path))
	if len(address) > maxAddress { // A link to the socket itself only works for dialing.
		target, address = path, link
	}
	if err := os.Symlink(target, link); err != nil {
		return err
	}
	return use(address)
}
