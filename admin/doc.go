// Package admin serves a database that is in use to the command line, over a unix socket beside its file.
//
// savepoint.Options.Admin switches it on. The verbs of the command line that read, and backup, then work while the server runs: what they call is
// passed to the server's own engine, and states are rebuilt by the server with its types. Nothing can be written over the socket, but a backup to a
// file of the server's user.
//
// The socket has the name of the file and ".admin". Only the user of the server may connect.
//
// The next start replaces a socket that a crash has left, and a database works without one if it cannot be made. Server
// and client need the same version of the protocol. A path that is too long for a socket is reached through
// /proc/self/fd on Linux, and has no socket on other systems. Windows has none.
package admin

import "path/filepath"

// Suffix follows the name of the file in that of its socket.
const Suffix = ".admin"

// SocketOf returns the path of the socket for the database in the file at path.
func SocketOf(path string) string { return filepath.Clean(path) + Suffix }
