//go:build !unix || solaris || aix || android

package admin

import (
	"net"
	"os"
)

// These systems either cannot pass descriptors, or lock the database file with fcntl. A server
// would lose such a lock by closing any descriptor of the file.
const canProve = false

// A proofConn is a plain connection here.
type proofConn struct {
	conn  *net.UnixConn
	proof *os.File
}

func (c *proofConn) Write(b []byte) (int, error) { return c.conn.Write(b) }
func (c *proofConn) Read(b []byte) (int, error)  { return c.conn.Read(b) }

func canWrite(*os.File, string) bool { return false }
