// Package admintime holds the time limits of the admin socket, so that the tests of packages that
// use the socket can change them.
package admintime

import "time"

var (
	// Dial is how long a client waits for the server to accept it.
	Dial = 5 * time.Second
	// Request is how long the server waits for a request.
	Request = 5 * time.Second
	// Silence is how long a client may receive nothing before it abandons a call.
	Silence = 30 * time.Second
)

// Relax raises the limits to an hour, so that a suspended test does not exceed them. Call it before
// any socket is used.
func Relax() { Dial, Request, Silence = time.Hour, time.Hour, time.Hour }
