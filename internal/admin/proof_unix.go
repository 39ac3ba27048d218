//go:build unix && !solaris && !aix && !android

package admin

import (
	"io"
	"net"
	"os"
	"syscall"

	"github.com/liap-tui/savepoint/internal/sys/fileid"
)

// A client proves that it may write the database file by opening the file for writing, and passing
// the descriptor along with its request.

const canProve = true

// Write sends the proof, if any, with the first byte.
func (c *proofConn) Write(b []byte) (n int, err error) {
	if c.proof != nil && len(b) > 0 {
		if n, _, err = c.conn.WriteMsgUnix(b[:1], syscall.UnixRights(int(c.proof.Fd())), nil); err != nil {
			return 0, err
		}
		c.proof = nil
	}
	rest, err := c.conn.Write(b[n:])
	return n + rest, err
}

// Read stores a descriptor that arrives in c.proof, which the caller must close.
func (c *proofConn) Read(b []byte) (int, error) {
	control := make([]byte, syscall.CmsgSpace(4))
	n, length, _, _, err := c.conn.ReadMsgUnix(b, control)
	if err != nil {
		return 0, err
	}
	messages, _ := syscall.ParseSocketControlMessage(control[:length]) // A malformed one proves nothing.
	for i := range messages {
		fds, _ := syscall.ParseUnixRights(&messages[i])
		for _, fd := range fds {
			c.proof.Close()
			c.proof = os.NewFile(uintptr(fd), "proof")
		}
	}
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

// A proofConn is a connection that carries a proof.
type proofConn struct {
	conn  *net.UnixConn
	proof *os.File
}

// canWrite reports whether proof, which may be nil, is the file at path and is open for writing.
func canWrite(proof *os.File, path string) bool {
	have, err := proof.Stat()
	if err != nil {
		return false
	}
	if want, err := os.Stat(path); err != nil || !os.SameFile(have, want) {
		return false
	}
	return fileid.OpenForWriting(proof)
}
