//go:build !unix

package admin

import (
	"net"
	"os"
)

// A proofConn is a plain connection here, because descriptors cannot be passed.
type proofConn struct {
	conn  *net.UnixConn
	proof *os.File
}

func (c *proofConn) Write(b []byte) (int, error) { return c.conn.Write(b) }
func (c *proofConn) Read(b []byte) (int, error)  { return c.conn.Read(b) }

func canWrite(*os.File, string) bool { return false }
